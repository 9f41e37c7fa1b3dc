package bed

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

const sidecarPort = "50000"

// Each cut has rules of its own priority, so cuts can overlap.
var lastPriority atomic.Int32

// becomeRouter lets the namespace of this process forward between the replicas. It has no link to the machine's network.
func becomeRouter() { Must(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644)) }

func (r *Replica) ip() string { return fmt.Sprintf("10.0.%d.2", r.Index) }

func (r *Replica) namespaceFlag() string { return "--net=/run/netns/" + r.Name }

func (r *Replica) connect() {
	run(fmt.Sprintf(`netns add %[1]s
link add name %[1]s type veth peer name eth0 netns %[1]s
address add 10.0.%[2]d.1/24 dev %[1]s
link set dev %[1]s up
`, r.Name, r.Index), "ip", "-batch", "-")
	run(fmt.Sprintf(`link set lo up
address add %s/24 dev eth0
link set eth0 up
route add default via 10.0.%d.1
`, r.ip(), r.Index), "nsenter", r.namespaceFlag(), "ip", "-batch", "-")
}

// Cut silently drops the packets from some replicas to others. Clients still reach all of them.
func Cut(from, to []*Replica) (heal func()) {
	var add, remove strings.Builder
	priority := lastPriority.Add(1)
	for _, sender := range from {
		for _, receiver := range to {
			fmt.Fprintf(&add, "rule add priority %d from %s to %s blackhole\n", priority, sender.ip(), receiver.ip())
			fmt.Fprintf(&remove, "rule delete priority %d\n", priority)
		}
	}
	run(add.String(), "ip", "-batch", "-")
	return func() { run(remove.String(), "ip", "-batch", "-") }
}

// Dial returns a connection to the port for sidecars, which soon notices that the replica is back.
func (r *Replica) Dial() *grpc.ClientConn {
	pause := backoff.Config{BaseDelay: 300 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
	connection, err := grpc.NewClient("passthrough:///"+r.ip()+":"+sidecarPort, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pause, MinConnectTimeout: 5 * time.Second}))
	Must(err)
	return connection
}
