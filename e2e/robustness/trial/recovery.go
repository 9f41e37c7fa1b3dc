package trial

import (
	"errors"
	"fmt"
	"log"
	"time"

	"robustness/bed"
)

const (
	// A replica opens a failed store again within 20 s, and placement holds a lost host for 36 s.
	patience = 75 * time.Second
	// When a person steps in, if the cluster need not recover by itself.
	personsDelay = 20 * time.Second
	// So many looks in a row must find the cluster whole.
	steadyLooks    = 5
	crashLoopExits = 4
)

// checkWhole fails unless all replicas are sound voters under one leader, stay so, and take a write.
func (t *trial) checkWhole() error {
	for range steadyLooks {
		time.Sleep(watchInterval)
		voters := t.those(func(s bed.Status) bool { return s.IsSoundVoter() && s.Voters == len(t.replicas) })
		leaders := t.those(func(s bed.Status) bool { return s.Leads })
		if len(voters) < len(t.replicas) || len(leaders) != 1 {
			return fmt.Errorf("the cluster is not whole%s", t.describe())
		}
	}
	return t.probe()
}

func (t *trial) checkServing() error {
	err := errors.New("no replica leads")
	if len(t.those(func(s bed.Status) bool { return s.Leads })) > 0 {
		for range t.replicas {
			if err = t.probe(); err == nil {
				break
			}
		}
	}
	return err
}

// recovers returns whether the cluster becomes whole after the faults, with a person only where one may be needed.
func (t *trial) recovers() bool {
	log.Print("the faults have ended")
	var exits []int
	for _, r := range t.replicas {
		exits = append(exits, len(r.Exits()))
	}
	isPlacement := t.jobs == nil
	err := await(personsDelay, t.checkWhole)
	known := t.known()
	if err != nil && isPlacement && !known.majorityLost.IsZero() {
		t.forcePlacement()
	}
	mustServe := isPlacement || known.mustServeByItself()
	if err != nil && mustServe {
		err = await(patience-personsDelay, t.checkWhole)
	}
	if err == nil {
		return true
	}
	for _, r := range t.replicas {
		if since := r.Exits()[exits[r.Index]:]; len(since) >= crashLoopExits {
			t.violate("crash loop", "%s has exited %d times since the faults: %s%s", r, len(since), since[len(since)-1], t.describe())
			return false
		}
	}
	if mustServe {
		if err := t.checkServing(); err != nil {
			t.violate("no recovery", "%v%s", err, t.describe())
			return false
		}
	}
	isAlerting := len(t.those(func(s bed.Status) bool { return s.AlertsOfStore })) > 0
	if isPlacement || known.mustRepairByItself() || mustServe && !isAlerting {
		t.violate("replica stays out", "%v", err)
		return false
	}
	return t.isRepairedByPerson()
}

// demandProgress wants several writes in a row to succeed.
func (t *trial) demandProgress() {
	err := await(30*time.Second, func() (err error) {
		for count := 0; count < 4 && err == nil; count++ {
			err = t.probe()
		}
		return err
	})
	if err != nil {
		t.violate("no progress", "writes fail while disks are only slow: %v%s", err, t.describe())
	}
}
