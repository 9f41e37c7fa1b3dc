package actors

import (
	"log"
	"slices"
	"syscall"
	"time"

	"robustness/bed"
	"robustness/plan"
)

// Fail lets the node with these replicas and the planned hosts fail, and returns when it is back.
func (f *Fleet) Fail(failure plan.Failure, replicas []*bed.Replica) {
	log.Printf("FAILURE %s with %v and %v begins", failure.Kind, replicas, failure.Hosts)
	defer log.Printf("FAILURE %s ends", failure.Kind)
	var nodes []bed.Node
	for _, r := range replicas {
		nodes = append(nodes, r.Node)
		// The hosts of any app may be connected to this replica.
		f.Disturb(failure.Kind, "", min(failure.For, leasedHold)+streamsGoneAfter)
		defer f.Disturb(plan.Join, "", 0)
		if failure.Kind == plan.Suspended {
			r.Pause()
			defer r.Resume()
		}
	}
	for _, h := range f.those(func(h *host) bool { return slices.Contains(failure.Hosts, h.Host) }) {
		nodes = append(nodes, h.node)
		f.Disturb(failure.Kind, h.Name, 0)
		defer f.Disturb(plan.Join, h.Name, 0)
		if failure.Kind == plan.Suspended {
			h.signal(syscall.SIGSTOP)
			defer h.signal(syscall.SIGCONT)
		}
	}
	if failure.Kind == plan.CutOff {
		defer bed.Isolate(nodes)()
	}
	time.Sleep(failure.For)
}
