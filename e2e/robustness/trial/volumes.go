package trial

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"time"

	"robustness/bed"
	"robustness/disk"
	"robustness/plan"
)

// A scheduler that has exited this often on a read-only volume does not wait for it.
const readOnlyExits = 3

var conditions = map[plan.Kind]disk.Condition{
	plan.FullVolume: disk.Full, plan.FailingSyncs: disk.FailingSyncs,
	plan.DroppingSyncs: disk.DroppingSyncs, plan.FailingDisk: disk.Unreachable,
}

func (f fault) beginCondition(r *bed.Replica, condition disk.Condition) (end func()) {
	process, endCondition := r.Starts(), r.Volume.Begin(condition)
	return func() {
		hits := endCondition()
		if hits > 0 {
			f.landed("%d calls of %s", hits, r)
		}
		if hits == 0 || condition == disk.FailingSyncs {
			return
		}
		neededNoOther := f.known().stores[r.Index].needsNoOther()
		f.noteHarm(r, torn)
		if condition == disk.Full && neededNoOther {
			f.update(func() { f.account.stores[r.Index].tornBy = process })
		}
	}
}

func (f fault) delaySyncs(r *bed.Replica, each time.Duration) (end func()) {
	slow, endDelay := &slowdown{sync: f.Sync}, r.Volume.Delay(each)
	f.update(func() { f.availability.slowdowns = append(f.availability.slowdowns, slow) })
	return func() {
		if hits := endDelay(); hits > 0 {
			f.landed("%d syncs of %s", hits, r)
		}
		f.update(func() { slow.ended = time.Now() })
	}
}

// delayNextSync returns during a sync, unless the replica writes nothing.
func delayNextSync(volume *disk.Volume) (end func() int) {
	end = volume.Delay(1400 * time.Millisecond)
	_ = await(time.Second, func() error {
		if volume.IsSyncing() {
			return nil
		}
		return errors.New("no sync")
	})
	return end
}

// makeReadOnly fails syncs for a moment, and then all changes. The result deletes the pod, which mounts the volume again.
func (f fault) makeReadOnly(r *bed.Replica) (end func()) {
	exits, endErrors := len(r.Exits()), r.Volume.Begin(disk.FailingSyncs)
	time.Sleep(500 * time.Millisecond)
	endReadOnly := f.beginCondition(r, disk.ReadOnly)
	endErrors()
	return func() {
		if since := r.Exits()[exits:]; f.jobs != nil && len(since) >= readOnlyExits {
			f.violate("crash loop", "%s has exited %d times on a read-only volume: %s", r, len(since), since[len(since)-1])
		}
		defer r.Release()
		r.Signal(syscall.SIGKILL)
		r.AwaitEnd()
		r.Remount(func() { r.Volume.LosePower(disk.Dropped, rand.New(rand.NewPCG(f.Seed, 0))) })
		endReadOnly()
	}
}

func (f fault) corrupted(r *bed.Replica, place string) {
	if place != "" {
		f.noteHarm(r, corrupted)
		f.landed("%s: %s", r, place)
	}
}

func (f fault) replaceFiles(r *bed.Replica, random *rand.Rand) (end func()) {
	r.Signal(syscall.SIGKILL)
	r.AwaitEnd()
	var old snapshot
	f.update(func() { old = f.snapshots[r.Index] })
	down := time.Now()
	r.Remount(func() {
		files, what, h := old.files, "all files", rolledBack
		switch f.Kind {
		case plan.Wipe:
			files, h = nil, wiped
		case plan.MixedCopy:
			files, what = mix(files, r.Volume.Copy(), random)
		}
		r.Volume.Restore(files)
		f.noteHarm(r, h)
		f.landed("%s: %s", r, what)
	})
	if f.Kind == plan.OldCopy {
		// The copy is a sound store, so it can show that the others have lost jobs.
		restored := jobsOf(r)
		f.update(func() { f.account.stores[r.Index].jobs = restored })
	}
	return func() {
		defer r.Release()
		hasGoneOn := f.lastWrite().Began.After(down)
		defer f.lock()()
		if old.isOfFormerSize && f.Kind != plan.Wipe && !(f.isAlone && hasGoneOn) {
			// The former voters may be a majority of their own, and reach none of the others.
			f.account.beUnsafe(down)
		} else if hasGoneOn {
			f.account.forgive(r.Index, down)
		}
	}
}
