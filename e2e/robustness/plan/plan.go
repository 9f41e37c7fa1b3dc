// Package plan turns a seed into a cluster and a schedule of faults.
package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is a kind of fault.
type Kind string

const (
	Kill          Kind = "kill"
	Stop          Kind = "stop"
	Pause         Kind = "pause"
	Partition     Kind = "partition"
	ClockJump     Kind = "clock jump"
	PowerCut      Kind = "power cut"
	TornWrite     Kind = "power cut in a write"
	SlowSyncs     Kind = "slow syncs"
	HangingSyncs  Kind = "hanging syncs"
	FailingSyncs  Kind = "failing syncs"
	DroppingSyncs Kind = "failing syncs that drop pages"
	FailingDisk   Kind = "failing reads and writes"
	FullVolume    Kind = "full volume"
	FlipAnywhere  Kind = "flipped bit in any file"
	FlipDatabase  Kind = "flipped bit in the database"
	FlipLog       Kind = "flipped bit in the log"
	ZeroedEnd     Kind = "zeros at the end of the log"
	// ReadOnlyVolume follows write errors, and lasts until the pod is deleted and its volume is mounted again.
	ReadOnlyVolume Kind = "read-only volume"
	// Snapshot copies a volume. Each episode also begins with one, unless the cluster has just been resized.
	Snapshot Kind = "snapshot"
	// OldCopy and MixedCopy restore files from the last snapshot.
	OldCopy   Kind = "old copy"
	MixedCopy Kind = "mixed copy"
	Wipe      Kind = "wiped volume"
	// SlowService lasts until writes have succeeded in spite of it.
	SlowService Kind = "slow syncs while writes must go on"
	// Absence lasts until a person has made a new cluster of the other replicas.
	Absence Kind = "absence until the cluster is replaced"
	// Idle, SmallJobs and LargeJobs change the load of the scheduler. They have no roles.
	Idle      Kind = "no calls"
	SmallJobs Kind = "burst of small jobs"
	LargeJobs Kind = "burst of large jobs"
)

// Fault is one line of a schedule.
type Fault struct {
	Kind Kind
	// From the beginning of the episode.
	At, For time.Duration
	// 0 is the replica that leads when the episode begins, or the oldest in RestoredAfterGrowth. The others follow by name.
	Roles []int
	// Decides the details, such as the place of a flipped bit.
	Seed uint64
	// The duration of each sync, for SlowSyncs and SlowService.
	Sync time.Duration
	// The fault goes on after its time until a write has succeeded, if the other replicas owe one.
	AwaitsService bool
}

func (f Fault) String() string {
	text := fmt.Sprintf("at %4.1f s for %4.1f s: %s %v", f.At.Seconds(), f.For.Seconds(), f.Kind, f.Roles)
	if f.Sync > 0 {
		text += fmt.Sprintf(", %.1f s each", f.Sync.Seconds())
	}
	if f.AwaitsService {
		text += ", and then until a write succeeds"
	}
	return text
}

// Episode is a group of faults that overlap. The next one follows without waiting for a recovery.
type Episode struct {
	Story  string
	Faults []Fault
	// No faults were added to those of the story.
	IsUndisturbed bool
}

// Has tells whether an episode has a fault of this kind.
func (p Plan) Has(kind Kind) bool {
	isOfKind := func(f Fault) bool { return f.Kind == kind }
	return slices.ContainsFunc(p.Episodes, func(e Episode) bool { return slices.ContainsFunc(e.Faults, isOfKind) })
}

// Plan is all that a seed decides.
type Plan struct {
	Seed     uint64
	Service  string
	Replicas int
	// The cluster starts with so many replicas, and is resized before the first episode. It is 0 if there is no such change.
	FirstReplicas int
	// The scheduler's writes between two snapshots.
	SnapshotCount int
	// Large jobs make the scheduler purge its log, and begin new files.
	HasLargeJobs bool
	// The scheduler has --one-replica-per-sidecar.
	HasOneReplicaPerSidecar bool
	Episodes                []Episode
	// The real sidecars and what happens to them, or nil if the clients are simulated.
	Fleet *Fleet
}

// New returns the plan of a seed. Consecutive seeds begin with different stories.
func New(seed uint64) Plan {
	first := stories[seed%uint64(len(stories))]
	p, d := begin(seed, first)
	if first.needsGrowth {
		p.FirstReplicas = 1
	} else if p.Replicas > 1 && d.IntN(5) == 0 {
		p.FirstReplicas = pick(d, slices.DeleteFunc([]int{1, 3, 5}, func(size int) bool { return size == p.Replicas })...)
	}
	p.Episodes = []Episode{d.episode(first)}
	if next := pick(d, stories...); d.IntN(2) == 0 && !next.isUndisturbed && slices.Contains(next.sizes, p.Replicas) {
		p.Episodes = append(p.Episodes, d.episode(next))
	}
	return p
}

// ForTwoReleases returns a plan with many restarts, and only such faults as the last release survives too.
func ForTwoReleases(seed uint64) Plan {
	p, d := begin(seed, rollouts)
	p.Episodes = []Episode{d.episode(rollouts), d.episode(rollouts)}
	return p
}

func begin(seed uint64, first story) (Plan, *draft) {
	d := &draft{Rand: rand.New(rand.NewPCG(seed, 0))}
	d.replicas = pick(d, first.sizes...)
	p := Plan{Seed: seed, Service: "scheduler", Replicas: d.replicas, SnapshotCount: pick(d, 50, 200, 100_000), HasLargeJobs: d.IntN(3) == 0}
	if d.IntN(4) == 0 && !first.needsScheduler {
		p.Service = "placement"
	}
	p.HasOneReplicaPerSidecar = p.Service == "scheduler" && hasOneReplicaPerSidecar(seed)
	if first.prefersPurges && d.IntN(3) > 0 {
		p.SnapshotCount, p.HasLargeJobs = 50, true
	}
	return p, d
}

// hasOneReplicaPerSidecar is true for a third of the seeds. Its own source of randomness leaves their faults as they are.
func hasOneReplicaPerSidecar(seed uint64) bool { return rand.New(rand.NewPCG(seed, 2)).IntN(3) == 0 }

// Title describes the plan in one line.
func (p Plan) Title() string {
	title := fmt.Sprintf("seed %d: %s of %d", p.Seed, p.Service, p.Replicas)
	if p.HasOneReplicaPerSidecar {
		title += ", one replica per sidecar"
	}
	if p.Fleet != nil {
		return title + p.Fleet.title()
	}
	if p.FirstReplicas > 0 {
		title += fmt.Sprint(", resized from ", p.FirstReplicas)
	}
	for _, episode := range p.Episodes {
		title += ", " + episode.Story
	}
	return title
}

// Schedule has one line for each fault.
func (p Plan) Schedule() string {
	var text strings.Builder
	if p.Fleet != nil {
		text.WriteString(p.Fleet.schedule())
	} else if p.Service == "scheduler" {
		fmt.Fprintf(&text, "  a snapshot after %d writes; large jobs: %t\n", p.SnapshotCount, p.HasLargeJobs)
	}
	for _, episode := range p.Episodes {
		fmt.Fprintf(&text, "  %s, where 0 is the leader:\n", episode.Story)
		for _, f := range slices.SortedStableFunc(slices.Values(episode.Faults), func(a, b Fault) int { return cmp.Compare(a.At, b.At) }) {
			fmt.Fprintf(&text, "    %v\n", f)
		}
	}
	return text.String()
}
