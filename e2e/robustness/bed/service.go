package bed

import (
	"io"
	"math/rand/v2"
	"net"
	"net/http"
)

const (
	servicePort = "50006"
	// ServiceAddress is where ServeAsService listens.
	ServiceAddress = RouterIP + ":" + servicePort
)

// ServeAsService leads each connection to the sidecars' port of any ready replica, as a Service of Kubernetes does.
func ServeAsService(replicas []*Replica) {
	listener, err := net.Listen("tcp", ServiceAddress)
	Must(err)
	go func() {
		for {
			client, err := listener.Accept()
			Must(err)
			go forward(client, replicas)
		}
	}()
}

// forward ends when either side closes its connection, or at once if no replica is ready.
func forward(client net.Conn, replicas []*Replica) {
	defer client.Close()
	for _, index := range rand.Perm(len(replicas)) {
		if response, _, err := replicas[index].get(":8080/readyz"); err != nil || response.StatusCode != http.StatusOK {
			continue
		}
		server, err := net.Dial("tcp", replicas[index].Address())
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		}()
		_, _ = io.Copy(client, server)
		return
	}
}
