package plan

import (
	"math/rand/v2"
	"slices"
	"time"
)

// story is a shape of overlapping faults that independent choices would rarely produce.
type story struct {
	name  string
	sizes []int
	write func(*draft)
	// It begins with a sound cluster, and gets no further faults.
	isUndisturbed      bool
	needsRepairCommand bool
	// Database, log and checkpoint can contradict each other most when entries were purged.
	prefersPurges bool
}

var (
	anySize = []int{1, 3, 3, 3, 5}
	several = []int{3, 3, 5}

	ofProcesses = []Kind{Kill, Stop, Pause, Partition, Partition, ClockJump, PowerCut}
	ofDisks     = []Kind{TornWrite, SlowSyncs, FailingSyncs, DroppingSyncs, FailingDisk, FullVolume}
	ofFiles     = []Kind{FlipAnywhere, FlipAnywhere, FlipDatabase, FlipLog, ZeroedEnd, OldCopy, MixedCopy, Wipe}
	passing     = slices.Concat(ofProcesses, ofDisks)

	stories = []story{
		{name: "anything", sizes: anySize, write: func(d *draft) { d.scatter(8, 25, slices.Concat(passing, ofFiles)) }},
		{name: "storage-outage", sizes: anySize, write: storageOutage},
		{name: "lost-entries", sizes: several, write: lostEntries},
		{name: "lost-answers", sizes: several, write: lostAnswers},
		{name: "blackout", sizes: anySize, write: blackout},
		{name: "slow-disks", sizes: anySize, write: slowDisks, isUndisturbed: true},
		{name: "replaced-cluster", sizes: several, write: replacedCluster, isUndisturbed: true, needsRepairCommand: true},
		{name: "damaged-minority", sizes: several, write: func(d *draft) { d.damage(d.replicas / 2) }, prefersPurges: true},
		{name: "damaged-majority", sizes: anySize, write: func(d *draft) { d.damage(pick(d, d.replicas/2+1, d.replicas)) }},
		{name: "passing-faults", sizes: anySize, write: func(d *draft) { d.scatter(12, 25, passing) }},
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

func (d *draft) add(kind Kind, at, length float64, roles ...int) {
	const second = float64(time.Second)
	d.faults = append(d.faults, Fault{kind, time.Duration(at * second), time.Duration(length * second), roles, d.Uint64()})
}

func (d *draft) episode(s story) Episode {
	d.faults = nil
	s.write(d)
	if !s.isUndisturbed {
		d.scatter(d.IntN(4), 15, passing)
	}
	return Episode{s.name, d.faults}
}

// scatter adds independent faults, most of them of one replica.
func (d *draft) scatter(count int, within float64, kinds []Kind) {
	for range count {
		d.add(pick(d, kinds...), d.between(0, within), d.between(0.2, pick(d, 3.0, 14)), d.some(pick(d, 1, 1, 1+d.IntN(d.replicas)))...)
	}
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
	kind := pick(d, FailingSyncs, DroppingSyncs, FailingDisk, FullVolume)
	d.add(kind, 1, d.between(4, pick(d, 8.0, 30)), d.some(pick(d, d.replicas, d.replicas, d.replicas/2+1))...)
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
	d.add(SlowSyncs, 1, 1, d.followers()...)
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
	d.add(SlowService, 1, 5, pick(d, []int{0}, []int{0}, d.some(1), d.some(d.replicas), d.some(d.replicas))...)
}

func replacedCluster(d *draft) { d.add(Absence, 1, d.between(1, 5), d.some(d.replicas/2+1)...) }

func rollout(d *draft) {
	for step, role := range d.some(d.replicas) {
		d.add(pick(d, Stop, Stop, Kill), float64(1+5*step), 1, role)
	}
	d.scatter(3, 20, ofProcesses)
}
