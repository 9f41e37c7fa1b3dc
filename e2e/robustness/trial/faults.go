package trial

import (
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"robustness/bed"
	"robustness/disk"
	"robustness/plan"
)

// play causes the faults of an episode, and returns when all have ended.
func (t *trial) play(episode plan.Episode) {
	cast := t.leaderFirst()
	if episode.Story == plan.RestoredAfterGrowth {
		cast = t.replicas
	}
	log.Printf("EPISODE %s with the roles %v", episode.Story, cast)
	if !t.isResized {
		t.takeSnapshots(t.replicas...)
	}
	t.isResized = false
	sideBySide(episode.Faults, func(planned plan.Fault) {
		f := fault{trial: t, Fault: planned, isAlone: episode.IsUndisturbed}
		for _, role := range f.Roles {
			f.targets = append(f.targets, cast[role])
		}
		time.Sleep(f.At)
		log.Printf("FAULT %s of %v begins", f.Kind, f.targets)
		f.cause()
		log.Printf("FAULT %s of %v ends", f.Kind, f.targets)
	})
}

// leaderFirst returns the replicas in the order of their roles.
func (t *trial) leaderFirst() []*bed.Replica {
	first := append(t.those(func(s bed.Status) bool { return s.Leads }), t.replicas[0])[:1]
	return slices.Concat(first, t.others(first))
}

func sideBySide[T any](all []T, work func(T)) {
	var running sync.WaitGroup
	for _, one := range all {
		running.Go(func() { work(one) })
	}
	running.Wait()
}

func (t *trial) others(some []*bed.Replica) []*bed.Replica {
	return slices.DeleteFunc(slices.Clone(t.replicas), func(r *bed.Replica) bool { return slices.Contains(some, r) })
}

// fault is a line of the schedule while it is played.
type fault struct {
	*trial
	plan.Fault
	targets []*bed.Replica
	// Its episode has no faults but those of its story.
	isAlone bool
}

// last returns when the time of the fault is over.
func (f fault) last() {
	time.Sleep(f.For)
	if f.AwaitsService {
		f.awaitService()
	}
}

// disturb excuses the replicas that the fault affects from serving, until the result is called.
func (f fault) disturb() (end func()) {
	affected := f.targets
	switch f.Kind {
	case plan.Snapshot, plan.SlowSyncs, plan.SlowService:
		affected = nil
	case plan.Idle, plan.FullVolume:
		// One full volume makes the whole cluster refuse new jobs.
		affected = f.replicas
	}
	count := func(change int) {
		defer f.lock()()
		for _, r := range affected {
			f.availability.faults[r.Index] += change
			f.availability.disturbed[r.Index] = time.Now()
		}
		// Placement removes a voter that stops in order, if the rest then tolerates more failures.
		if f.Kind == plan.Stop && f.jobs == nil {
			f.availability.areAllVoters = false
		}
	}
	count(1)
	return func() { count(-1) }
}

func (f fault) landed(format string, values ...any) {
	log.Printf("FAULT %s: %s", f.Kind, fmt.Sprintf(format, values...))
	f.update(func() { f.result.Landed[f.Kind]++ })
}

func (f fault) cause() {
	defer f.disturb()()
	switch f.Kind {
	case plan.Snapshot:
		f.takeSnapshots(f.targets...)
		f.landed("%v", f.targets)
	case plan.Idle, plan.SmallJobs, plan.LargeJobs:
		f.changeLoad()
	case plan.Partition:
		f.partition()
	case plan.Absence:
		f.replaceCluster()
	case plan.SlowService:
		for _, r := range f.targets {
			defer f.delaySyncs(r, f.Sync)()
		}
		time.Sleep(f.For)
		f.demandProgress()
	default:
		sideBySide(f.targets, f.strike)
	}
}

func (f fault) changeLoad() {
	switch {
	case f.jobs == nil:
	case f.Kind == plan.Idle:
		f.jobs.Pause(f.For)
		f.landed("the callers have paused")
	default:
		if stored := f.jobs.Burst(f.For, f.Kind == plan.LargeJobs); stored > 0 {
			f.landed("%d jobs", stored)
		}
	}
}

func (f fault) strike(r *bed.Replica) {
	random := rand.New(rand.NewPCG(f.Seed, uint64(slices.Index(f.targets, r))))
	switch f.Kind {
	case plan.Kill:
		defer f.takeDown(r, syscall.SIGKILL)()
	case plan.Stop:
		defer f.takeDown(r, syscall.SIGTERM)()
	case plan.Pause:
		defer r.Resume()
		if r.Pause() {
			f.landed("%s is suspended", r)
		}
	case plan.ClockJump:
		defer f.shiftClock(r)()
	case plan.PowerCut:
		defer f.cutPower(r, disk.Fate(random.IntN(int(disk.Kept)+1)), random)()
	case plan.TornWrite:
		endDelay := delayNextSync(r.Volume)
		defer f.cutPower(r, disk.Scattered, random)()
		endDelay()
	case plan.SlowSyncs:
		defer f.delaySyncs(r, f.Sync)()
	case plan.HangingSyncs:
		defer f.delaySyncs(r, time.Hour)()
	case plan.ReadOnlyVolume:
		defer f.makeReadOnly(r)()
	case plan.FullVolume, plan.FailingSyncs, plan.DroppingSyncs, plan.FailingDisk:
		defer f.beginCondition(r, conditions[f.Kind])()
	case plan.FlipAnywhere:
		f.corrupted(r, r.Volume.FlipBit(isAnyFile, random))
	case plan.FlipDatabase:
		f.corrupted(r, r.Volume.FlipBit(isDatabase, random))
	case plan.FlipLog:
		f.corrupted(r, r.Volume.FlipBit(isLog, random))
	case plan.ZeroedEnd:
		f.corrupted(r, r.Volume.ZeroEnd(isLog, random))
	case plan.OldCopy, plan.MixedCopy, plan.Wipe:
		defer f.replaceFiles(r, random)()
	default:
		panic("no such fault of one replica: " + f.Kind)
	}
	f.last()
}

func (f fault) takeDown(r *bed.Replica, signal syscall.Signal) (end func()) {
	if r.Signal(signal) {
		f.landed("%s is %v", r, signal)
	}
	r.AwaitEnd()
	return r.Release
}

func (f fault) shiftClock(r *bed.Replica) (end func()) {
	jumps := []time.Duration{-24 * time.Hour, -time.Minute, 30 * time.Second, 24 * time.Hour}
	jump := jumps[f.Seed%uint64(len(jumps))]
	r.ShiftClock(jump)
	return func() {
		if shown := r.ClockError(); shown != 0 {
			f.landed("the clock of %s is off by %v", r, shown)
		}
		r.ShiftClock(-jump)
	}
}

func (f fault) cutPower(r *bed.Replica, fate disk.Fate, random *rand.Rand) (end func()) {
	// A machine without power does not close its connections, and finishes no sync.
	heal := bed.Cut([]*bed.Replica{r}, f.replicas)
	r.Signal(syscall.SIGKILL)
	reattach := r.Volume.Begin(disk.Unreachable)
	r.AwaitEnd()
	reattach()
	r.Remount(func() {
		files := r.Volume.LosePower(fate, random)
		if len(files) > 0 {
			f.noteHarm(r, torn)
		}
		if len(files) > 0 || f.Kind == plan.PowerCut {
			f.landed("%s has the torn files %v", r, files)
		}
	})
	return func() {
		heal()
		r.Release()
	}
}

// partition cuts the targets off from all others or from only one, in both directions or in one.
func (f fault) partition() {
	others := f.others(f.targets)
	if len(others) == 0 {
		others = f.targets
	}
	if f.Seed%3 == 0 {
		others = others[:1]
	}
	f.update(func() { f.partitions++ })
	defer f.update(func() { f.partitions-- })
	defer bed.Cut(f.targets, others)()
	if f.Seed%4 != 0 {
		defer bed.Cut(others, f.targets)()
	}
	if len(f.replicas) > 1 {
		f.landed("%v cannot reach %v", f.targets, others)
	}
	f.last()
}

func (f fault) replaceCluster() {
	for _, r := range f.targets {
		defer f.takeDown(r, syscall.SIGKILL)()
	}
	f.update(func() {
		f.account.isReplaced = true
		f.account.loseMajority(time.Now())
		f.account.beUnsafe(time.Now())
	})
	err := await(patience, func() error {
		if leaders := f.those(func(s bed.Status) bool { return s.Leads }); len(leaders) > 0 {
			return fmt.Errorf("%v leads without a majority", leaders)
		}
		return nil
	})
	if err == nil {
		err = f.followAdvice(f.others(f.targets))
	}
	if err != nil {
		f.violate("dead end", "%v", err)
	}
	time.Sleep(f.For)
}
