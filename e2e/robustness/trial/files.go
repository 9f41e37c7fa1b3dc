package trial

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"strings"
	"time"

	"robustness/bed"
	"robustness/disk"
	"robustness/jobs"
)

// snapshot is a copy of a replica's volume.
type snapshot struct {
	files disk.Copy
	// It was taken before the cluster was resized, so it may name other voters.
	isOfFormerSize bool
}

func (t *trial) takeSnapshots(of ...*bed.Replica) {
	for _, r := range of {
		taken := snapshot{r.Volume.Copy(), t.isResized}
		t.update(func() { t.snapshots[r.Index] = taken })
	}
}

func isAnyFile(string) bool { return true }

func isDatabase(name string) bool {
	return path.Base(name) == "jobs.redb" || path.Base(name) == "raft.redb"
}

// Placement has its log in its database.
func isLog(name string) bool {
	return strings.Contains(name, "jobs.redb.d/log/") || path.Base(name) == "raft.redb"
}

func isCheckpoint(name string) bool { return strings.Contains(name, "jobs.redb.d/state/") }

// jobsOf returns the jobs of the ledger that a search finds in the synced files of a replica's store.
func jobsOf(r *bed.Replica) jobs.Names {
	found := jobs.Names{}
	for name, data := range r.Volume.Copy() {
		if isLog(name) || isCheckpoint(name) {
			found.AddFrom(data)
		}
	}
	return found
}

// mix takes one or two of database, log and checkpoint from the old copy, and says which.
func mix(old, current disk.Copy, random *rand.Rand) (disk.Copy, string) {
	choice := 1 + random.IntN(6)
	database, log, checkpoint := choice&1 != 0, choice&2 != 0, choice&4 != 0
	isOld := func(name string, _ []byte) bool {
		return database && isDatabase(name) || log && isLog(name) || checkpoint && isCheckpoint(name)
	}
	maps.DeleteFunc(current, isOld)
	for name, data := range old {
		if isOld(name, data) {
			current[name] = data
		}
	}
	return current, fmt.Sprintf("old database: %t, old log: %t, old checkpoint: %t", database, log, checkpoint)
}

// noteHarm also notes which jobs the intact stores have, because those can show a loss.
func (t *trial) noteHarm(r *bed.Replica, h harm) {
	defer t.lock()()
	t.account.harm(r.Index, h, r.Volume.Inode(isDatabase), time.Now())
	for _, other := range t.replicas {
		if s := &t.account.stores[other.Index]; h > torn && !s.isDamaged() {
			s.jobs = jobsOf(other)
		}
	}
}
