package plan

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// The kinds of changes of hosts. None of them is a failure of a node or of the network.
const (
	Join Kind = "a host joins"
	// Leave is the deletion of a pod.
	Leave Kind = "a host stops"
	// Crash kills daprd, which is started again at the same address.
	Crash Kind = "a sidecar crashes"
	// Replace is one step of a rollout: a new host joins, and the old one stops once the new one is ready.
	Replace Kind = "a host is replaced"
	// Unhealthy fails the app's health check, so that daprd gives up the app's actor types.
	Unhealthy Kind = "an app is unhealthy"
	// Worker connects a workflow worker, for which daprd adds two or three actor types.
	Worker Kind = "a workflow worker connects"

	LongCalls     Kind = "long calls"
	LongReminders Kind = "long reminders"
	LongTimers    Kind = "long timers"
	// SlowDeactivation delays the app's answer whenever daprd deactivates an actor. daprd sets no time limit on that.
	SlowDeactivation Kind = "slow deactivations"
)

// SlowKinds make turns slow, and change no host.
var SlowKinds = []Kind{LongCalls, LongReminders, LongTimers, SlowDeactivation}

// hang is the length in seconds of a deactivation that outlasts placement's patience.
const hang = 100

// App is a Deployment whose pods host one actor type.
type App struct{ Namespace, ID, ActorType string }

var (
	// Reports is the only app with long turns.
	Reports = App{"shop", "reports", "Report"}
	// Carts shows what the actors of other hosts and types notice.
	Carts = App{"shop", "carts", "Cart"}
	// Neighbour shows what another namespace notices. Its host never changes.
	Neighbour = App{"neighbour", "carts", "Cart"}
)

// Host is a pod of an app.
type Host struct {
	Name string
	App  App
	// The minor release of its sidecar, such as "1.18".
	Release string
}

// Change is one line of the schedule of hosts.
type Change struct {
	Kind Kind
	// From the beginning of the episode.
	At, For time.Duration
	// The host that changes, if any, and the host that joins, if any.
	Host, New Host
}

// Fleet is the hosts of a plan, and their changes.
type Fleet struct {
	HasLease bool
	// The drain settings that the app Reports sends, as members of the JSON object of /dapr/config.
	Drain   string
	Hosts   []Host
	Changes []Change
}

var (
	releases = []string{"1.16", "1.17", "1.18", "1.19"}
	drains   = []string{
		``,
		`"drainRebalancedActors": false`,
		`"drainRebalancedActors": true, "drainOngoingCallTimeout": "10s"`,
		`"drainRebalancedActors": true, "drainOngoingCallTimeout": "0h0m30s0ms"`,
		`"drainRebalancedActors": true, "drainOngoingCallTimeout": "60s"`,
		`"entitiesConfig": [{"entities": ["Report"], "drainRebalancedActors": true, "drainOngoingCallTimeout": "20s"}]`,
	}
)

// ForActors returns a plan in which real sidecars host actors, and all processes can always reach each other.
func ForActors(seed uint64) Plan {
	d := &draft{Rand: rand.New(rand.NewPCG(seed, 1))}
	d.replicas = pick(d, 1, 3, 3)
	f := &fleetDraft{draft: d, Fleet: &Fleet{HasLease: d.IntN(4) == 0, Drain: pick(d, drains...)}, releases: releases}
	if d.IntN(4) > 0 {
		f.releases = []string{pick(d, releases...)}
	}
	for _, app := range []App{Reports, Reports, Carts, Neighbour} {
		f.Hosts = append(f.Hosts, f.newHost(app))
	}
	for at := 1.0; at < 60; at += d.between(10, 30) {
		f.addBurst(at)
	}
	slices.SortStableFunc(f.Changes, func(a, b Change) int { return cmp.Compare(a.At, b.At) })
	service := pick(d, "placement", "placement", "scheduler")
	p := Plan{Seed: seed, Service: service, Replicas: d.replicas, Fleet: f.Fleet, Episodes: []Episode{{Story: "restarts", Faults: d.faults}}}
	p.HasOneReplicaPerSidecar = service == "scheduler" && hasOneReplicaPerSidecar(seed)
	return p
}

// fleetDraft is a fleet that is being written.
type fleetDraft struct {
	*draft
	*Fleet
	releases []string
	// The hosts that have joined and not left by the end of the schedule so far.
	running []Host
	created int
}

func (f *fleetDraft) newHost(app App) Host {
	f.created++
	host := Host{fmt.Sprint(app.ID, "-", f.created), app, pick(f.draft, f.releases...)}
	f.running = append(f.running, host)
	return host
}

func (f *fleetDraft) hostsOf(app App) []Host {
	return slices.DeleteFunc(slices.Clone(f.running), func(h Host) bool { return h.App != app })
}

func (f *fleetDraft) change(kind Kind, at, length float64, host, joining Host) {
	const second = float64(time.Second)
	f.Changes = append(f.Changes, Change{kind, time.Duration(at * second), time.Duration(length * second), host, joining})
}

// addBurst usually begins something slow, and then adds up to three changes within the next seconds.
func (f *fleetDraft) addBurst(at float64) {
	length := f.between(3, pick(f.draft, 20.0, 60))
	switch kind := pick(f.draft, LongCalls, LongCalls, LongReminders, LongTimers, SlowDeactivation, ""); kind {
	case "":
	case SlowDeactivation:
		f.change(kind, at, pick(f.draft, length, length, length, hang), pick(f.draft, f.hostsOf(Reports)...), Host{})
	default:
		f.change(kind, at, length, Host{}, Host{})
	}
	for range 1 + f.IntN(3) {
		at += f.between(0.5, 3)
		f.addChange(at)
	}
}

func (f *fleetDraft) addChange(at float64) {
	app := pick(f.draft, Reports, Reports, Reports, Carts)
	hosts := f.hostsOf(app)
	host, kind := pick(f.draft, hosts...), pick(f.draft, Join, Join, Leave, Replace, Crash, Unhealthy, Worker, Stop, Kill)
	// An app always keeps a host, and has at most four.
	if kind == Leave && len(hosts) == 1 || kind == Join && len(hosts) == 4 {
		kind = Replace
	}
	if kind == Leave || kind == Replace {
		f.running = slices.DeleteFunc(f.running, func(h Host) bool { return h == host })
	}
	switch kind {
	case Stop, Kill:
		f.add(kind, at, f.between(0.5, 3), pick(f.draft, 0, f.IntN(f.replicas)))
	case Join:
		f.change(kind, at, 0, Host{}, f.newHost(app))
	case Replace:
		f.change(kind, at, 0, host, f.newHost(app))
	case Leave:
		f.change(kind, at, 0, host, Host{})
	default:
		f.change(kind, at, f.between(1, 10), host, Host{})
	}
}

// Releases returns the releases of all hosts, sorted.
func (f *Fleet) Releases() []string {
	all := map[string]bool{}
	for _, host := range f.Hosts {
		all[host.Release] = true
	}
	for _, change := range f.Changes {
		all[change.New.Release] = true
	}
	delete(all, "")
	return slices.Sorted(maps.Keys(all))
}

func (h Host) String() string {
	if h.Name == "" {
		return ""
	}
	return fmt.Sprintf(" %s (%s)", h.Name, h.Release)
}

func (f *Fleet) title() string {
	title := ", daprd " + strings.Join(f.Releases(), " and ")
	if f.HasLease {
		title += ", lease"
	}
	return title
}

func (f *Fleet) schedule() string {
	text := fmt.Sprintf("  drain settings {%s}; hosts %v:\n", f.Drain, f.Hosts)
	for _, c := range f.Changes {
		text += fmt.Sprintf("    at %4.1f s for %4.1f s: %s%v%v\n", c.At.Seconds(), c.For.Seconds(), c.Kind, c.Host, c.New)
	}
	return text
}
