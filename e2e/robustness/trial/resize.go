package trial

import (
	"fmt"
	"log"
	"slices"
	"syscall"

	"robustness/bed"
)

// resize takes snapshots of the first replicas, and then changes their number to that of the trial, as a StatefulSet does.
// all has the replicas of both sizes.
func (t *trial) resize(all []*bed.Replica, first int) error {
	if err := await(patience, t.probe); err != nil {
		return err
	}
	log.Printf("RESIZE from %d to %d", first, len(t.replicas))
	t.isResized = true
	t.takeSnapshots(t.replicas...)
	for _, r := range t.replicas {
		r.List(t.replicas)
		if r.Index >= first {
			r.Release()
		}
	}
	for _, r := range slices.Backward(t.replicas[:min(first, len(t.replicas))]) {
		if err := await(patience, t.checkVoting); err != nil {
			return err
		}
		r.RestartWith()
		t.update(func() { t.statuses[r.Index] = bed.Status{} })
	}
	for _, r := range all[len(t.replicas):] {
		if err := await(patience, t.checkVoting); err != nil {
			return err
		}
		r.Signal(syscall.SIGTERM)
		r.AwaitEnd()
	}
	return nil
}

func (t *trial) checkVoting() error {
	if len(t.those(bed.Status.IsSoundVoter)) < len(t.replicas) {
		return fmt.Errorf("the resized cluster lacks a voter%s", t.describe())
	}
	return nil
}
