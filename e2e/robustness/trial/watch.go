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
)

func (t *trial) watch(r *bed.Replica) {
	for range time.Tick(watchInterval) {
		asked, database := time.Now(), r.Volume.Inode(isDatabase)
		status := r.Status()
		t.update(func() {
			if status != t.statuses[r.Index] {
				log.Printf("%s: %v", r, status)
			}
			t.statuses[r.Index] = status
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
