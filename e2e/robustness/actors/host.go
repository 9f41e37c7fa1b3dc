package actors

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"robustness/bed"
	"robustness/plan"
)

const (
	// Kubernetes' default for terminationGracePeriodSeconds.
	gracePeriod  = 30 * time.Second
	restartDelay = 2 * time.Second
	// The header that tells the app of a call which host's sidecar was asked.
	askedHost = "Asked-Host"
)

// Its own transport ignores the proxies of the environment.
var web = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}

// host is a pod: a real sidecar that is started again whenever it ends, and its app, which runs in this process.
type host struct {
	plan.Host
	node    bed.Node
	app     *app
	journal *journal
	// Whether the sidecar has passed its readiness probe since it started, and the pod is not being deleted.
	isReady atomic.Bool
	// Closed when the last sidecar has ended.
	ended chan struct{}

	mutex     sync.Mutex
	process   *os.Process
	isDeleted bool
	// No sidecar starts before this time.
	downUntil time.Time
}

func (f *Fleet) startHost(planned plan.Host) *host {
	h := &host{Host: planned, node: bed.NewNode(planned.Name), journal: f.journal, ended: make(chan struct{})}
	h.app = &app{host: h}
	listener, err := net.Listen("tcp", bed.RouterIP+":0")
	bed.Must(err)
	drain := ""
	if h.App == plan.Reports {
		drain = f.plan.Drain
	}
	go func() { bed.Must(http.Serve(listener, h.app.routes(drain))) }()
	output, err := os.Create(filepath.Join(f.options.Logs, h.Name+".log"))
	bed.Must(err)
	go h.supervise(func() *exec.Cmd {
		sidecar := f.sidecar(h, listener.Addr().(*net.TCPAddr).Port)
		sidecar.Stdout, sidecar.Stderr = output, output
		return sidecar
	})
	return h
}

func (h *host) supervise(sidecar func() *exec.Cmd) {
	defer close(h.ended)
	for range time.Tick(50 * time.Millisecond) {
		h.mutex.Lock()
		isDeleted, isDown := h.isDeleted, time.Now().Before(h.downUntil)
		if isDeleted || isDown {
			h.mutex.Unlock()
			if isDeleted {
				return
			}
			continue
		}
		command := sidecar()
		bed.Must(command.Start())
		h.process = command.Process
		h.mutex.Unlock()
		h.run(command)
	}
}

// run probes a sidecar that has started, and returns when it has ended.
func (h *host) run(sidecar *exec.Cmd) {
	log.Printf("%s starts daprd %s at %s", h.Name, h.Release, h.node.IP())
	ctx, cancel := context.WithCancel(context.Background())
	var probing sync.WaitGroup
	probing.Go(func() {
		for ctx.Err() == nil && h.ask(ctx, "GET", "healthz", "") != nil {
			sleep(ctx, 200*time.Millisecond)
		}
		h.update(func() { h.isReady.Store(!h.isDeleted) })
	})
	err := sidecar.Wait()
	cancel()
	probing.Wait()
	h.isReady.Store(false)
	h.app.active.Clear()
	log.Printf("%s: daprd has ended: %v", h.Name, err)
	h.update(func() { h.downUntil = time.Now().Add(max(restartDelay, time.Until(h.downUntil))) })
}

func (h *host) update(change func()) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	change()
}

// signal does nothing if no sidecar runs.
func (h *host) signal(signal syscall.Signal) {
	h.update(func() {
		if h.process != nil {
			_ = h.process.Signal(signal)
		}
	})
}

// delete ends the sidecar as the kubelet does, and then removes the pod's address.
func (h *host) delete() {
	h.update(func() {
		h.isDeleted = true
		h.isReady.Store(false)
	})
	h.signal(syscall.SIGTERM)
	defer time.AfterFunc(gracePeriod, func() { h.signal(syscall.SIGKILL) }).Stop()
	<-h.ended
	h.node.Remove()
}

// crash kills the sidecar, and starts no other for this time.
func (h *host) crash(down time.Duration) {
	h.update(func() { h.downUntil = time.Now().Add(down) })
	h.signal(syscall.SIGKILL)
}

// restart does what the manual tells a person to do with a sidecar that may be blocked for good.
func (h *host) restart() {
	h.journal.disturb(plan.Crash, h.Name, restartDelay)
	h.crash(0)
}

// ask sends a request to the sidecar's HTTP API, and fails unless it is accepted.
func (h *host) ask(ctx context.Context, method, path, body string) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+h.node.IP()+":3500/v1.0/"+path, strings.NewReader(body))
	bed.Must(err)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set(askedHost, h.Name)
	response, err := web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s answers %s with %d: %.300s", h.Name, path, response.StatusCode, answer)
	}
	return err
}

// runWorker keeps the stream of a workflow worker open until the context ends. It gets no work.
func (h *host) runWorker(ctx context.Context) {
	connection, err := grpc.NewClient("passthrough:///"+h.node.IP()+":50001", grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	bed.Must(err)
	defer connection.Close()
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/TaskHubSidecarService/GetWorkItems", grpc.WaitForReady(true))
	if err == nil {
		err = stream.SendMsg(&emptypb.Empty{})
	}
	for err == nil {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	log.Printf("%s: the worker has ended: %v", h.Name, err)
}

func sleep(ctx context.Context, length time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(length):
	}
}
