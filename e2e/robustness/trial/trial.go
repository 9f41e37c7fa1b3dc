// Package trial plays one plan against real programs, and judges what they do.
package trial

import (
	"bytes"
	"cmp"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"robustness/actors"
	"robustness/bed"
	"robustness/hosts"
	"robustness/jobs"
	"robustness/plan"
)

// Result is what a trial has found, and how much it has tried.
type Result struct {
	Violations []string
	// How often each kind of fault had an effect.
	Landed map[plan.Kind]int
	// Calls that Porcupine has judged, and jobs of the ledger.
	Calls, Jobs, LostJobs int
	NeededPerson          bool
	// What the actors of real sidecars did, or nil if the plan has none.
	Actors *actors.Summary
}

type trial struct {
	folder   string
	replicas []*bed.Replica
	// Nil for placement.
	jobs *jobs.Load
	// Fails unless the service takes a write.
	probe func() error
	// The last write of the load that has succeeded.
	lastWrite func() jobs.Write
	// The cluster was resized, and no episode has begun since.
	isResized bool

	mutex        sync.Mutex
	result       Result
	account      account
	availability availability
	// When placement last had a leader while its disks were too slow for tables.
	ledWithoutTables time.Time
	snapshots        []snapshot
	statuses         []bed.Status
	partitions       int
}

// Run plays the plan, and writes logs and the volumes of a failure into the folder. See bed.Prepare for what it needs.
func Run(p plan.Plan, programs []string, folder string) Result {
	bed.Prepare()
	t, err := start(p, programs, folder)
	if err == nil {
		err = await(patience, t.checkWhole)
	}
	if err != nil {
		t.violate("no start", "%v", err)
	} else {
		t.playAndJudge(p)
	}
	defer t.lock()()
	if len(t.result.Violations) > 0 {
		for _, r := range t.replicas {
			bed.Must(r.Volume.Copy().Save(filepath.Join(folder, r.Name)))
		}
	}
	return t.result
}

// newTrial watches the statuses of the replicas.
func newTrial(replicas []*bed.Replica, folder string) *trial {
	t := &trial{folder: folder, replicas: replicas, statuses: make([]bed.Status, len(replicas)), snapshots: make([]snapshot, len(replicas))}
	t.result.Landed, t.account.stores = map[plan.Kind]int{}, make([]store, len(replicas))
	t.availability = newAvailability(len(replicas), schedulerRecovery, schedulerStall)
	for _, r := range t.replicas {
		go t.watch(r)
	}
	go t.watchLeaders()
	return t
}

// start runs the replicas and their load, and resizes the cluster if the plan says so.
func start(p plan.Plan, programs []string, folder string) (*trial, error) {
	first, most := cmp.Or(p.FirstReplicas, p.Replicas), max(p.FirstReplicas, p.Replicas)
	options := bed.Options{Service: p.Service, Replicas: most, Absent: most - first, Prefix: "r", Programs: programs, Logs: folder}
	if p.Service == "scheduler" {
		options.Flags = []string{
			fmt.Sprint("--etcd-snapshot-count=", p.SnapshotCount),
			fmt.Sprint("--one-replica-per-sidecar=", p.HasOneReplicaPerSidecar),
		}
	}
	all := bed.Start(options)
	t := newTrial(all[:p.Replicas], folder)
	var connections []*grpc.ClientConn
	for _, r := range t.replicas {
		connections = append(connections, r.Dial())
	}
	if p.Service == "scheduler" {
		t.jobs = jobs.Start(connections, p.HasOneReplicaPerSidecar, p.Has(plan.ClockJump))
		t.probe, t.lastWrite = t.jobs.Probe, t.jobs.Ledger.LastWrite
	} else {
		load := hosts.Start(connections)
		t.probe, t.lastWrite = load.Probe, func() jobs.Write { return jobs.Write{Began: load.LastChange(), Ended: load.LastChange()} }
		t.update(func() { t.availability = newAvailability(p.Replicas, placementRecovery, placementRecovery) })
	}
	if first == p.Replicas {
		return t, nil
	}
	return t, t.resize(all, first)
}

func (t *trial) playAndJudge(p plan.Plan) {
	if t.jobs != nil && p.HasLargeJobs {
		t.jobs.AddLargeJobs()
	}
	t.update(func() { t.availability.areAllVoters = true })
	faultsEnded := make(chan struct{})
	go t.watchService(faultsEnded)
	for _, episode := range p.Episodes {
		t.play(episode)
	}
	close(faultsEnded)
	isWhole := t.recovers()
	if isWhole {
		// This shows damage that caches have hidden, and a repair that was not durable.
		t.play(plan.Episode{Story: "last-power-cut", Faults: []plan.Fault{{Kind: plan.PowerCut, Roles: []int{0, 1, 2, 3, 4}[:p.Replicas], Seed: p.Seed}}})
		isWhole = t.recovers()
	}
	if t.jobs != nil {
		if isWhole {
			t.finishJobs()
		}
		t.judgeJobs()
	}
	t.judgeAlarms()
}

// judgeAlarms fails if a replica has taken itself out for a loss of entries that cannot have happened.
func (t *trial) judgeAlarms() {
	known := t.known()
	if known.isLossAnnounced {
		// A person's new cluster replaces sound replicas too.
		return
	}
	for _, r := range t.replicas {
		hasStopped := r.HasLogged("replaced: ") || r.HasLogged("gone on without this store")
		if hasStopped && known.stores[r.Index].damages == 0 && known.mayLoseSince().IsZero() {
			t.violate("false alarm", "%s has stopped as replaced, although a majority had all entries", r)
		}
	}
}

// compareReplicas fails unless the stores of all replicas have the same jobs.
func (t *trial) compareReplicas() error {
	var first []byte
	for _, r := range t.replicas {
		backup, err := r.Backup()
		if err != nil {
			return err
		}
		if first == nil {
			first = backup
		} else if !bytes.Equal(backup, first) {
			return fmt.Errorf("%s and %s have different jobs, of %d and %d bytes%s", t.replicas[0], r, len(first), len(backup), t.describe())
		}
	}
	return nil
}

func (t *trial) finishJobs() {
	// This read may be the first to meet some damage.
	if t.jobs.Finish() != nil && !t.recovers() {
		return
	}
	if err := await(patience, t.jobs.Finish); err != nil {
		t.violate("no recovery", "the jobs cannot be read: %v", err)
		return
	}
	if t.known().mayLoseSince().IsZero() {
		if err := await(patience, t.jobs.Deliveries.Check); err != nil {
			t.violate("no delivery", "%v", err)
		}
	}
	// A backup fails on a flipped bit, until the replica's own search has found it and the store is repaired.
	if err := await(patience, t.compareReplicas); err != nil {
		t.violate("replicas differ", "%v", err)
	}
}

func (t *trial) judgeJobs() {
	known, loss, all := t.known(), t.jobs.Ledger.Loss(), len(t.jobs.Ledger.Acknowledged())
	if err := known.judge(loss); err != nil {
		t.violate("lost jobs", "%d of %d, %v", len(loss.Names), all, err)
	}
	if lost := known.lostAfterRestore(t.jobs.Ledger.Misses()); len(lost) > 0 {
		t.violate("lost new jobs", "%d from %s on, which were acknowledged after the last restore", len(lost), lost[0])
	}
	until := known.mayLoseSince()
	if until.IsZero() {
		until = time.Now()
	}
	calls, err := t.jobs.History.Check(until, filepath.Join(t.folder, "history.html"))
	if err != nil {
		t.violate("not linearizable", "%v", err)
	}
	defer t.lock()()
	t.result.Calls, t.result.Jobs, t.result.LostJobs = calls, all, len(loss.Names)
}

func (t *trial) lock() (unlock func()) {
	t.mutex.Lock()
	return t.mutex.Unlock
}

// known returns a copy of the account.
func (t *trial) known() *account {
	defer t.lock()()
	known := t.account
	known.stores, known.rollbacks = slices.Clone(known.stores), slices.Clone(known.rollbacks)
	return &known
}

func (t *trial) update(change func()) {
	defer t.lock()()
	change()
}

// violate records the first violation of each rule.
func (t *trial) violate(rule, format string, values ...any) {
	defer t.lock()()
	if !slices.ContainsFunc(t.result.Violations, func(known string) bool { return strings.HasPrefix(known, rule) }) {
		text := rule + ": " + fmt.Sprintf(format, values...)
		log.Print("VIOLATION ", text)
		t.result.Violations = append(t.result.Violations, text)
	}
}

// await repeats a check until it succeeds, or returns its last error.
func await(limit time.Duration, check func() error) error {
	for deadline := time.Now().Add(limit); ; time.Sleep(100 * time.Millisecond) {
		if err := check(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
