package plan

import (
	"math/rand/v2"
	"slices"
	"time"
)

// RestoredAfterGrowth is the story in which a replica gets the volume that it had when it was the only one.
const RestoredAfterGrowth = "restored-after-growth"

// story is a shape of overlapping faults that independent choices would rarely produce.
type story struct {
	name  string
	sizes []int
	write func(*draft)
	// It begins with a sound cluster, and gets no further faults.
	isUndisturbed bool
	// Placement lacks the command or the load that the story needs.
	needsScheduler bool
	// The cluster has grown from one replica.
	needsGrowth bool
	// Database, log and checkpoint can contradict each other most when entries were purged.
	prefersPurges bool
}

var (
	anySize = []int{1, 3, 3, 3, 5}
	several = []int{3, 3, 5}

	ofProcesses = []Kind{Kill, Stop, Pause, Partition, Partition, ClockJump, PowerCut}
	ofDisks     = []Kind{TornWrite, SlowSyncs, SlowSyncs, HangingSyncs, FailingSyncs, DroppingSyncs, FailingDisk, FullVolume, ReadOnlyVolume}
	ofFiles     = []Kind{FlipAnywhere, FlipAnywhere, FlipDatabase, FlipLog, ZeroedEnd, OldCopy, MixedCopy, Wipe}
	passing     = slices.Concat(ofProcesses, ofDisks)

	stories = []story{
		{name: "anything", sizes: anySize, write: anything},
		{name: "storage-outage", sizes: anySize, write: storageOutage},
		{name: "lost-entries", sizes: several, write: lostEntries},
		{name: "lost-answers", sizes: several, write: lostAnswers},
		{name: "blackout", sizes: anySize, write: blackout},
		{name: "slow-disks", sizes: anySize, write: slowDisks, isUndisturbed: true},
		{name: "replaced-cluster", sizes: several, write: replacedCluster, isUndisturbed: true, needsScheduler: true},
		{name: "damaged-minority", sizes: several, write: func(d *draft) { d.damage(d.replicas / 2) }, prefersPurges: true},
		{name: "damaged-majority", sizes: anySize, write: func(d *draft) { d.damage(pick(d, d.replicas/2+1, d.replicas)) }},
		{name: "passing-faults", sizes: anySize, write: func(d *draft) { d.scatter(12, 25, passing) }},
		{name: "restored-volumes", sizes: several, write: restoredVolumes, prefersPurges: true},
		{name: RestoredAfterGrowth, sizes: several, write: restoredAfterGrowth, isUndisturbed: true, needsGrowth: true},
		{name: "slow-election", sizes: several, write: slowElection, isUndisturbed: true},
		{name: "slow-followers", sizes: several, write: slowFollowers, isUndisturbed: true, needsScheduler: true},
		{name: "no-spare-replica", sizes: several, write: noSpareReplica, isUndisturbed: true},
	}
	rollouts = story{name: "rollouts", sizes: anySize, write: rollout, isUndisturbed: true}
)

// draft is an episode that is being written. Its times are in seconds.
type draft struct {
	*rand.Rand
	replicas int
	faults   []Fault
}

func pick[T any](d *draft, choices ...T) T { return choices[d.IntN(len(choices))] }

func (d *draft) between(least, most float64) float64 { return least + d.Float64()*(most-least) }

func (d *draft) some(count int) []int { return d.Perm(d.replicas)[:count] }

func (d *draft) followers() []int {
	return slices.DeleteFunc(d.some(d.replicas), func(role int) bool { return role == 0 })
}

func seconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

// add returns the new fault, which may be changed until the next one is added.
func (d *draft) add(kind Kind, at, length float64, roles ...int) *Fault {
	fault := Fault{Kind: kind, At: seconds(at), For: seconds(length), Roles: roles, Seed: d.Uint64()}
	if kind == SlowSyncs {
		fault.Sync = seconds(d.between(0.2, pick(d, 1.0, 3)))
	}
	d.faults = append(d.faults, fault)
	return &d.faults[len(d.faults)-1]
}

func (d *draft) episode(s story) Episode {
	d.faults = nil
	s.write(d)
	if !s.isUndisturbed {
		d.scatter(d.IntN(4), 15, passing)
	}
	return Episode{s.name, d.faults, s.isUndisturbed}
}

// scatter adds independent faults, most of them of one replica.
func (d *draft) scatter(count int, within float64, kinds []Kind) {
	for range count {
		roles := d.some(pick(d, 1, 1, 1+d.IntN(d.replicas)))
		d.add(pick(d, kinds...), d.between(0, within), d.between(0.2, pick(d, 3.0, 14)), roles...).AwaitsService = d.IntN(3) == 0
	}
}

func anything(d *draft) {
	d.scatter(8, 25, slices.Concat(passing, ofFiles))
	d.scatter(3, 15, []Kind{Snapshot})
}

// damage changes files of replicas that are down together.
func (d *draft) damage(count int) {
	at := d.between(4, 12)
	for _, role := range d.some(count) {
		d.add(pick(d, PowerCut, PowerCut, Stop), at, 3, role)
		d.add(pick(d, FlipDatabase, MixedCopy, pick(d, ofFiles...), pick(d, ofFiles...)), at+2, 0, role)
	}
}

func storageOutage(d *draft) {
	kind := pick(d, HangingSyncs, FailingSyncs, DroppingSyncs, FailingDisk, FullVolume, ReadOnlyVolume)
	d.add(kind, 1, d.between(4, pick(d, 8.0, 40)), d.some(pick(d, d.replicas, d.replicas, d.replicas/2+1))...)
}

// lostEntries lets a bare majority store jobs. One of it loses them, and is then left with those that never had them.
func lostEntries(d *draft) {
	followers, half := d.followers(), d.replicas/2
	loss := d.between(6, 9)
	change := loss + pick(d, 0, 7.0, 7.0)
	d.add(pick(d, Kill, PowerCut), 0, change+1, followers[:half]...)
	d.add(Kill, loss-0.5, 1, followers[half])
	d.add(pick(d, OldCopy, OldCopy, OldCopy, MixedCopy, ZeroedEnd, Wipe), loss, 0, followers[half])
	d.add(pick(d, Kill, PowerCut, Pause), change, d.between(25, 35), append(followers[half+1:], 0)...)
}

// lostAnswers ends a leader with calls under way, which a follower can repeat only after the others have gone on.
func lostAnswers(d *draft) {
	follower := d.followers()[0]
	d.add(SlowSyncs, 1, 1, d.followers()...).Sync = seconds(1.4)
	d.add(Pause, 2, d.between(6, 10), follower)
	d.add(Kill, d.between(2, 2.4), 0.2, 0)
}

// blackout takes the power of all replicas. Some are torn, and others return damaged.
func blackout(d *draft) {
	roles, at, half := d.some(d.replicas), d.between(2, 6), d.replicas/2
	torn := pick(d, 1, 1, half+1)
	d.add(TornWrite, at, 4, roles[:torn]...)
	for _, role := range roles[torn:] {
		d.add(PowerCut, at+0.8, 4, role)
	}
	for _, role := range roles[torn : torn+half] {
		d.add(pick(d, FlipLog, FlipLog, pick(d, ofFiles...)), at+3, 0, role)
	}
}

func slowDisks(d *draft) {
	roles := pick(d, []int{0}, []int{0}, d.some(1), d.some(d.replicas), d.some(d.replicas))
	d.add(SlowService, 1, 5, roles...).Sync = seconds(pick(d, 1.4, d.between(0.2, 1.4)))
}

// restoredVolumes restores most or all volumes from snapshots that are seconds apart. A bare majority goes on from there,
// and the other replicas return when it has stored new jobs, and perhaps purged its log.
func restoredVolumes(d *draft) {
	roles, majority := pick(d, d.some(d.replicas), append(d.followers(), 0)), d.replicas/2+1
	for _, role := range roles {
		d.add(Snapshot, d.between(0, 8), 0, role)
	}
	// The election that follows may begin a term that the restored replicas begin again.
	d.add(Kill, 8, 2.5, 0)
	restore, away := d.between(12, 15), d.between(20, 30)
	for _, role := range roles[:majority] {
		d.add(OldCopy, restore, d.between(1, 5), role)
	}
	d.add(pick(d, Kill, Kill, OldCopy), restore, away, roles[majority:]...).AwaitsService = true
	if d.IntN(2) == 0 {
		d.add(LargeJobs, restore+8, away-10)
	} else {
		d.add(SmallJobs, restore+8, 5)
	}
}

func restoredAfterGrowth(d *draft) {
	d.add(OldCopy, 1, 1, 0).AwaitsService = true
	if d.IntN(2) == 0 {
		d.add(Kill, 0.9, d.between(1, 12), d.followers()...)
	}
	// This snapshot is never used. It keeps the next episode away until the replica has started.
	d.add(Snapshot, 16, 0, 0)
}

// slowElection ends the leader of a cluster whose disks have become slow, perhaps while nothing was written.
func slowElection(d *draft) {
	if d.IntN(2) == 0 {
		d.add(Idle, 0, 8)
	}
	d.add(SlowSyncs, 5, 5, pick(d, d.some(d.replicas), d.some(d.replicas), d.followers()[:d.replicas/2])...).AwaitsService = true
	d.add(pick(d, Kill, Kill, Stop), 7, 3, 0).AwaitsService = true
}

// slowFollowers writes much while half of the followers are slow, and then stops the others.
func slowFollowers(d *draft) {
	followers, half := d.followers(), d.replicas/2
	slow := d.add(SlowSyncs, 0, 25, followers[:half]...)
	slow.Sync, slow.AwaitsService = seconds(d.between(0.5, 2.5)), true
	d.add(SmallJobs, 1, 20)
	d.add(pick(d, Kill, Stop), 21, 4, followers[half:]...).AwaitsService = true
}

// noSpareReplica lets a disk of a bare majority fail for a moment.
func noSpareReplica(d *draft) {
	followers, half := d.followers(), d.replicas/2
	d.add(Kill, 0, 10, followers[:half]...).AwaitsService = true
	d.add(SmallJobs, 2, 3)
	d.add(LargeJobs, 2, 3)
	d.add(pick(d, FullVolume, FullVolume, FullVolume, FailingSyncs), d.between(3, 4), d.between(1, 5), pick(d, 0, followers[half]))
}

func replacedCluster(d *draft) { d.add(Absence, 1, d.between(1, 5), d.some(d.replicas/2+1)...) }

func rollout(d *draft) {
	for step, role := range d.some(d.replicas) {
		d.add(pick(d, Stop, Stop, Kill), float64(1+5*step), 1, role)
	}
	d.scatter(3, 20, ofProcesses)
}
