package trial

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"robustness/bed"
	"robustness/jobs"
)

// harm is what a fault has done to the files of a replica.
type harm int

const (
	unharmed harm = iota
	// Only writes that were not synced are incomplete.
	torn
	// Synced data is wrong, and the files show that.
	corrupted
	wiped
	// Synced data is gone, and the files may look sound.
	rolledBack
)

// A condition that passes sooner reaches nobody as an alert.
const lastingAlert = 5 * time.Second

type store struct {
	harm   harm
	harmed time.Time
	// The inode of the database at the last damage. Another one means that the replica has set its store aside.
	database uint64
	damages  int
	// The jobs in its files at the last damage of any replica.
	jobs        jobs.Names
	alertsSince time.Time
	// The number of the process whose failed write has torn the store, while that process runs. Otherwise 0.
	tornBy int
}

func (s store) isDamaged() bool { return s.harm > torn }

// needsNoOther returns whether the replica can know by itself that it has all entries that it has acknowledged.
func (s store) needsNoOther() bool { return s.harm == unharmed || s.harm == torn && s.tornBy > 0 }

// rollback is one that its replica has not reported before the next election. Its vote may have lost jobs.
type rollback struct {
	replica int
	// How many terms had a leader before it.
	elections int
	at        time.Time
}

// account knows what the faults have done, and decides from that what the product owes. It does no I/O.
type account struct {
	stores    []store
	rollbacks []rollback
	// The terms that had a leader. After a restore, a later one may be lower.
	terms []int
	// When most stores were first damaged at once, or given up by a person.
	majorityLost time.Time
	// When files were removed or replaced, which may leave no trace of a job.
	erasures []time.Time
	// From when a job may be lost although no files were erased after it was stored: synced data was corrupted, or there
	// may be two majorities.
	unsafeSince time.Time
	// Members of a replaced cluster wait for a person.
	isReplaced bool
	// The last time at which an alert of a store had lasted.
	alerted time.Time
	// A replica has alerted of a possible loss, or a person has made a new cluster.
	isLossAnnounced bool
}

func (a *account) isMajority(count int) bool { return count > len(a.stores)/2 }

func (a *account) countUpTo(worst harm) (count int) {
	for _, s := range a.stores {
		if s.harm <= worst {
			count++
		}
	}
	return count
}

func (a *account) harm(replica int, h harm, database uint64, now time.Time) {
	s := &a.stores[replica]
	s.harm, s.harmed, s.tornBy = max(s.harm, h), now, 0
	if h > torn {
		s.database, s.jobs = database, nil
		s.damages++
	}
	if h == corrupted {
		a.beUnsafe(now)
	}
	if h >= wiped {
		a.erasures = append(a.erasures, now)
	}
	if h == rolledBack {
		a.rollbacks = append(a.rollbacks, rollback{replica, len(a.terms), now})
	}
	if !a.isMajority(a.countUpTo(torn)) {
		a.loseMajority(now)
	}
}

func (a *account) beUnsafe(now time.Time) {
	if a.unsafeSince.IsZero() {
		a.unsafeSince = now
	}
}

// forgive drops the rollbacks of a replica since a time. Call it if the others have stored a job while it was down, because
// a majority of them then has all entries.
func (a *account) forgive(replica int, since time.Time) {
	a.rollbacks = slices.DeleteFunc(a.rollbacks, func(r rollback) bool { return r.replica == replica && r.at.After(since) })
}

func (a *account) loseMajority(now time.Time) {
	if a.majorityLost.IsZero() {
		a.majorityLost = now
	}
}

// observe takes the answer of a replica, and the inode that its database had when it was asked.
func (a *account) observe(replica int, status bed.Status, database uint64, asked time.Time) {
	s := &a.stores[replica]
	if status.IsReady && !slices.Contains(a.terms, status.Term) {
		a.terms = append(a.terms, status.Term)
	}
	a.isLossAnnounced = a.isLossAnnounced || status.AlertsOfLoss
	switch {
	case !status.AlertsOfStore:
		s.alertsSince = time.Time{}
	case s.alertsSince.IsZero():
		s.alertsSince = asked
	case asked.Sub(s.alertsSince) >= lastingAlert:
		a.alerted = asked
	}
	if asked.Before(s.harmed) {
		return
	}
	isNew := database != s.database
	if status.AlertsOfStore || status.Damage != "" || isNew {
		a.rollbacks = slices.DeleteFunc(a.rollbacks, func(r rollback) bool { return r.replica == replica && r.elections == len(a.terms) })
	}
	if status.IsSoundVoter() && (s.harm == torn || isNew) {
		s.harm = unharmed
	}
}

// mustServeByItself holds with an unharmed majority, and also if replicas are only torn.
func (a *account) mustServeByItself() bool {
	return !a.isReplaced && (a.isMajority(a.countUpTo(unharmed)) || a.countUpTo(torn) == len(a.stores))
}

// mustRepairByItself does not hold beyond three repairs, or if a replica may have jobs that the cluster has lost.
func (a *account) mustRepairByItself() bool {
	return a.mustServeByItself() && a.mayLoseSince().IsZero() && !slices.ContainsFunc(a.stores, func(s store) bool { return s.damages > 3 })
}

// mayLoseSince returns from when the faults were more than Raft can bear, or the zero time.
func (a *account) mayLoseSince() time.Time {
	if len(a.rollbacks) > 0 && (a.majorityLost.IsZero() || a.rollbacks[0].at.Before(a.majorityLost)) {
		return a.rollbacks[0].at
	}
	return a.majorityLost
}

// judge fails if the loss was avoidable, or visible and not told.
func (a *account) judge(loss jobs.Loss) error {
	switch since := a.mayLoseSince(); {
	case len(loss.Names) == 0:
		return nil
	case since.IsZero() || loss.Seen.Before(since):
		return errors.New("although most stores were intact, and no rollback went unnoticed")
	case a.isLossAnnounced || a.alerted.After(loss.Seen):
		return nil
	case len(a.erasures) == 0:
		return errors.New("without an alert, although the files were visibly damaged")
	}
	for replica, s := range a.stores {
		// A replica cannot know whether the last two jobs of each caller were committed.
		if count := s.jobs.Count(loss.Names); count > 2*len(a.stores) {
			return fmt.Errorf("without a lasting alert, although the store of r%d had %d of them", replica, count)
		}
	}
	return nil
}

// lostAfterRestore returns the missed jobs that were stored after a restore, and that no later fault can have cost.
func (a *account) lostAfterRestore(misses map[string]jobs.Miss) (names []string) {
	for name, miss := range misses {
		isExposed := slices.ContainsFunc(a.erasures, func(at time.Time) bool { return at.After(miss.Stored) && at.Before(miss.Seen) })
		isUnsafe := !a.unsafeSince.IsZero() && a.unsafeSince.Before(miss.Seen)
		if len(a.erasures) > 0 && !isExposed && !isUnsafe {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
