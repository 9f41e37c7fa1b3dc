// Package hosts connects to placement as sidecars with actors do, and compares the tables that they get.
package hosts

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	api "github.com/dapr/dapr/pkg/proto/placement/v1"
	"google.golang.org/grpc"
)

const (
	count      = 3
	probeLimit = 20 * time.Second
)

// Load is the hosts of one namespace. The first keeps changing its actor types, so that placement keeps writing.
type Load struct {
	hosts    []*host
	changing sync.Mutex
}

type host struct {
	name string
	// A part of the name of one of its actor types.
	edition atomic.Int64
	// The sorted rows of the table that its stream has last unlocked, or none without a stream.
	table atomic.Pointer[[]string]
	// When one of its streams last unlocked a table that differed from the one before, in nanoseconds since 1970.
	changed atomic.Int64
}

// Start connects each host to any replica, and again whenever its stream ends.
func Start(connections []*grpc.ClientConn) *Load {
	l := &Load{}
	for index := range count {
		h := &host{name: fmt.Sprint("127.0.0.1:", 3000+index)}
		h.table.Store(new([]string))
		l.hosts = append(l.hosts, h)
		go func() {
			for range time.Tick(300 * time.Millisecond) {
				h.follow(api.NewPlacementClient(connections[rand.IntN(len(connections))]))
			}
		}()
	}
	go func() {
		for range time.Tick(300 * time.Millisecond) {
			l.changing.Lock()
			l.hosts[0].edition.Add(1)
			l.changing.Unlock()
		}
	}()
	return l
}

// Probe changes the actor types of a host, and fails unless all hosts get exactly the right table.
func (l *Load) Probe() error {
	l.changing.Lock()
	defer l.changing.Unlock()
	l.hosts[0].edition.Add(1)
	var expected []string
	for _, h := range l.hosts {
		for _, actorType := range h.actorTypes() {
			expected = append(expected, actorType+"@"+h.name)
		}
	}
	slices.Sort(expected)
	deadline := time.Now().Add(probeLimit)
	for _, h := range l.hosts {
		for ; !slices.Equal(*h.table.Load(), expected); time.Sleep(50 * time.Millisecond) {
			if time.Now().After(deadline) {
				return fmt.Errorf("%s has the table %v instead of %v", h.name, *h.table.Load(), expected)
			}
		}
	}
	return nil
}

// LastChange returns when the host that keeps changing its actor types last got a new table.
func (l *Load) LastChange() time.Time { return time.Unix(0, l.hosts[0].changed.Load()) }

func (h *host) actorTypes() []string {
	return []string{"common", fmt.Sprint("edition-", h.edition.Load())}
}

// follow reports and acknowledges until the stream ends.
func (h *host) follow(client api.PlacementClient) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer h.table.Store(new([]string))
	stream, err := client.ReportDaprStatus(ctx)
	if err != nil {
		return
	}
	var reported, received []string
	send := func(operation api.HostOperation, version *uint64) {
		// A failure also ends the orders.
		_ = stream.Send(&api.Host{Name: h.name, Id: "app", Namespace: "default", Entities: reported, Operation: operation, Version: version})
	}
	orders, ticks := ordersOf(stream), time.Tick(100*time.Millisecond)
	for {
		select {
		case <-ticks:
			if types := h.actorTypes(); !slices.Equal(types, reported) {
				reported = types
				send(api.HostOperation_REPORT, nil)
			}
		case order, isOpen := <-orders:
			if !isOpen {
				return
			}
			operation := api.HostOperation(api.HostOperation_value[strings.ToUpper(order.GetOperation())])
			switch operation {
			case api.HostOperation_UPDATE:
				received = rows(order.GetTables())
			case api.HostOperation_UNLOCK:
				if before := *h.table.Swap(new(received)); len(before) > 0 && !slices.Equal(before, received) {
					h.changed.Store(time.Now().UnixNano())
				}
			}
			send(operation, &order.Version)
		}
	}
}

func ordersOf(stream api.Placement_ReportDaprStatusClient) <-chan *api.PlacementOrder {
	orders := make(chan *api.PlacementOrder)
	go func() {
		defer close(orders)
		for order, err := stream.Recv(); err == nil; order, err = stream.Recv() {
			orders <- order
		}
	}()
	return orders
}

func rows(tables *api.PlacementTables) (all []string) {
	for actorType, table := range tables.GetEntries() {
		for name := range table.GetLoadMap() {
			all = append(all, actorType+"@"+name)
		}
	}
	slices.Sort(all)
	return all
}
