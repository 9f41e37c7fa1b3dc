package trial

import (
	"fmt"
	"regexp"
	"strings"

	"robustness/bed"
)

var advice = regexp.MustCompile("run `scheduler repair (--new-cluster[ a-z-]*)` on r([0-9])")

// isRepairedByPerson does what the product advises. That must make the cluster whole, with the jobs of the best store.
func (t *trial) isRepairedByPerson() bool {
	known, acknowledged, best := t.known(), t.jobs.Ledger.Acknowledged(), 0
	for _, r := range t.replicas {
		if !known.stores[r.Index].isDamaged() {
			best = max(best, jobsOf(r).Count(acknowledged))
		}
	}
	// After a loss, the stores have different histories, of which none is the best.
	hasOneHistory := !known.isReplaced && len(t.jobs.Ledger.Loss().Names) == 0
	err := t.followAdvice(t.replicas)
	if err == nil {
		err = await(patience, t.checkWhole)
	}
	if err == nil {
		err = await(patience, t.jobs.Audit)
	}
	if err != nil {
		t.violate("dead end", "%v", err)
		return false
	}
	if kept := t.jobs.Ledger.Listed().Count(acknowledged); hasOneHistory && kept < best {
		t.violate("worse store", "the repair has kept %d jobs, but an intact store had %d", kept, best)
	}
	t.update(func() { t.account.isReplaced = false })
	return true
}

// followAdvice runs `scheduler repair` on each replica, and makes at most one new cluster if that is the advice.
func (t *trial) followAdvice(reachable []*bed.Replica) (failure error) {
	t.update(func() { t.result.NeededPerson = true })
	hasFounded := false
	// The repair of one replica may have to wait for that of another.
	for range 2 {
		failure = nil
		for _, r := range reachable {
			output, err := t.repair(r)
			if err == nil {
				continue
			}
			failure = err
			if advised := advice.FindStringSubmatch(bed.LastLine(output)); advised != nil && !hasFounded {
				hasFounded = true
				if err := t.found(advised, reachable); err != nil {
					return err
				}
			}
		}
		if failure == nil {
			break
		}
	}
	return failure
}

// found makes a new cluster as a match of advice says. That replica may only now find its own damage, and name a better one.
func (t *trial) found(advised []string, reachable []*bed.Replica) (err error) {
	for range reachable {
		var output string
		output, err = t.repair(t.replicas[advised[2][0]-'0'], strings.Fields(advised[1])...)
		if advised = advice.FindStringSubmatch(bed.LastLine(output)); err == nil || advised == nil {
			break
		}
	}
	return err
}

// forcePlacement restarts a replica with the flag that its log asks for, if no replica leads.
func (t *trial) forcePlacement() {
	if len(t.those(func(s bed.Status) bool { return s.Leads })) > 0 {
		return
	}
	for _, r := range t.those(func(s bed.Status) bool { return s.Voters > 0 }) {
		if r.HasLogged("restart one that has its log with --force-new-cluster") {
			t.update(func() { t.result.NeededPerson = true })
			r.RestartWith("--force-new-cluster=" + r.Name)
			return
		}
	}
}

var reportOfLoss = regexp.MustCompile("(?m)^(lost|unreadable): ")

func (t *trial) repair(r *bed.Replica, flags ...string) (string, error) {
	output, err := r.Repair(flags...)
	if len(flags) > 0 || reportOfLoss.MatchString(output) {
		t.update(func() { t.account.isLossAnnounced = true })
	}
	if err != nil {
		err = fmt.Errorf("scheduler repair %v on %s: %w: %s%s", flags, r, err, bed.LastLine(output), t.describe())
	}
	return output, err
}
