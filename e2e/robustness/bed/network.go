package bed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	sidecarPort = "50000"
	// RouterIP is the address at which every node reaches the servers of this process.
	RouterIP = "10.1.0.1"
)

var (
	// Each cut has rules of its own priority, so cuts can overlap.
	lastPriority atomic.Int32
	nodeCount    atomic.Int32
)

// becomeRouter lets the namespace of this process forward between the nodes. It has no link to the machine's network.
func becomeRouter() {
	Must(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644))
	run("link set lo up\naddress add "+RouterIP+"/32 dev lo\n", "ip", "-batch", "-")
}

// Node is a network namespace with one address, like that of a pod.
type Node struct {
	Name   string
	subnet int32
}

// NewNode returns a node that is connected to the router. The name has at most 15 characters.
func NewNode(name string) Node {
	n := Node{Name: name, subnet: nodeCount.Add(1) - 1}
	run(fmt.Sprintf(`netns add %[1]s
link add name %[1]s type veth peer name eth0 netns %[1]s
address add 10.0.%[2]d.1/24 dev %[1]s
link set dev %[1]s up
`, n.Name, n.subnet), "ip", "-batch", "-")
	run(fmt.Sprintf(`link set lo up
address add %s/24 dev eth0
link set eth0 up
route add default via 10.0.%d.1
`, n.IP(), n.subnet), "nsenter", n.namespaceFlag(), "ip", "-batch", "-")
	return n
}

func (n Node) String() string { return n.Name }

// IP returns the address of the node.
func (n Node) IP() string { return fmt.Sprintf("10.0.%d.2", n.subnet) }

func (n Node) namespaceFlag() string { return "--net=/run/netns/" + n.Name }

// Command returns a command that runs the program on this node.
func (n Node) Command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{n.namespaceFlag(), program}, arguments...)...)
}

// Remove silently drops all further packets to this node, as happens at the address of a deleted pod.
func (n Node) Remove() { run("", "ip", "route", "add", "blackhole", n.IP()) }

// Address returns the address of the replica's port for sidecars.
func (r *Replica) Address() string { return r.IP() + ":" + sidecarPort }

// Cut silently drops the packets from some replicas to others. Clients still reach all of them.
func Cut(from, to []*Replica) (heal func()) {
	var add, remove strings.Builder
	priority := lastPriority.Add(1)
	for _, sender := range from {
		for _, receiver := range to {
			fmt.Fprintf(&add, "rule add priority %d from %s to %s blackhole\n", priority, sender.IP(), receiver.IP())
			fmt.Fprintf(&remove, "rule delete priority %d\n", priority)
		}
	}
	run(add.String(), "ip", "-batch", "-")
	return func() { run(remove.String(), "ip", "-batch", "-") }
}

// Isolate silently drops the packets between these nodes and all others, also those that ServeAsService forwards. They
// still reach each other, and this process still reaches their other ports.
func Isolate(nodes []Node) (heal func()) {
	var add, remove strings.Builder
	last := lastPriority.Add(3)
	rule := func(priority int32, format string, values ...any) {
		fmt.Fprintf(&add, "rule add priority %d %s\n", priority, fmt.Sprintf(format, values...))
		fmt.Fprintf(&remove, "rule delete priority %d\n", priority)
	}
	for _, n := range nodes {
		rule(last-2, "iif lo to %s ipproto tcp sport %s blackhole", n.IP(), servicePort)
		rule(last-2, "iif lo to %s ipproto tcp dport %s blackhole", n.IP(), sidecarPort)
		rule(last-1, "iif lo to %s lookup main", n.IP())
		for _, sender := range nodes {
			rule(last-1, "iif %s to %s lookup main", sender.Name, n.IP())
		}
		rule(last, "to %s blackhole", n.IP())
		rule(last, "iif %s blackhole", n.Name)
	}
	run(add.String(), "ip", "-batch", "-")
	return func() { run(remove.String(), "ip", "-batch", "-") }
}

// Dial returns a connection to the port for sidecars, which soon notices that the replica is back.
func (r *Replica) Dial() *grpc.ClientConn {
	pause := backoff.Config{BaseDelay: 300 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
	connection, err := grpc.NewClient("passthrough:///"+r.Address(), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pause, MinConnectTimeout: 5 * time.Second}))
	Must(err)
	return connection
}
