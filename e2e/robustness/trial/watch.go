package trial

import (
	"fmt"
	"log"
	"slices"
	"time"

	"robustness/bed"
)

const (
	watchInterval = 500 * time.Millisecond
	// Longer than a leader's lease and the age of a status together.
	twoLeadersLimit = 5 * time.Second
	// The slowest syncs with which placement must still change its tables.
	slowestForTables = 1400 * time.Millisecond
)

func (t *trial) watch(r *bed.Replica) {
	for range time.Tick(watchInterval) {
		asked, database := time.Now(), r.Volume.Inode(isDatabase)
		status, starts := r.Status(), r.Starts()
		t.update(func() {
			if status != t.statuses[r.Index] {
				log.Printf("%s: %v", r, status)
			}
			t.statuses[r.Index] = status
			if s := &t.account.stores[r.Index]; s.tornBy != starts {
				s.tornBy = 0
			}
			t.account.observe(r.Index, status, database, asked)
		})
	}
}

func (t *trial) watchLeaders() {
	rounds := 0
	for range time.Tick(watchInterval) {
		rounds++
		leaders := t.those(func(s bed.Status) bool { return s.Leads })
		t.update(func() {
			// Replicas that have lost their past cannot learn of each other through a partition.
			if len(leaders) < 2 || t.partitions > 0 && !t.account.mayLoseSince().IsZero() {
				rounds = 0
			}
		})
		if rounds > int(twoLeadersLimit/watchInterval) {
			t.violate("two leaders", "%v are ready and lead%s", leaders, t.describe())
		}
	}
}

// watchService demands a write whenever one is owed.
func (t *trial) watchService(stop <-chan struct{}) {
	for ticks := time.Tick(watchInterval); ; {
		select {
		case <-stop:
			return
		case <-ticks:
		}
		if last, deadline := t.service(); !deadline.IsZero() && time.Now().After(deadline) {
			t.violate("no service", "no write for %.0f s, although a sound majority was undisturbed%s", time.Since(last).Seconds(), t.describe())
		}
	}
}

// service returns when the last write succeeded, and by when the next one is owed. That is the zero time if none is.
func (t *trial) service() (last, deadline time.Time) {
	last = t.lastWrite().Ended
	defer t.lock()()
	now := time.Now()
	t.availability.observe(t.statuses, t.account.stores, now)
	// Placement gives a commit 2 s, so on slower disks it owes only a leader.
	if t.jobs == nil && t.availability.slowestSync(last) > slowestForTables && t.availability.term > 0 {
		t.ledWithoutTables = now
	}
	if t.ledWithoutTables.After(last) {
		last = t.ledWithoutTables
	}
	return last, t.availability.deadline(last, now)
}

// awaitService returns when a write has succeeded, or none is owed any more.
func (t *trial) awaitService() {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if last, deadline := t.service(); last.After(began) || time.Since(deadline) > 2*watchInterval {
			return
		}
	}
}

// those returns the replicas whose last status fits.
func (t *trial) those(fits func(bed.Status) bool) []*bed.Replica {
	defer t.lock()()
	return slices.DeleteFunc(slices.Clone(t.replicas), func(r *bed.Replica) bool { return !fits(t.statuses[r.Index]) })
}

func (t *trial) describe() (text string) {
	defer t.lock()()
	for _, r := range t.replicas {
		files := [...]string{"unharmed", "torn", "corrupted", "wiped", "rolled back"}[t.account.stores[r.Index].harm]
		text += fmt.Sprintf("\n    %s (%s): %v", r, files, t.statuses[r.Index])
	}
	return text
}
