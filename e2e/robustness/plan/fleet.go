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

// The kinds of failures of a node.
const (
	// CutOff silently drops the packets between a node and all others. Its hosts are still called.
	CutOff Kind = "a node is cut off"
	// Suspended stops the processes of a node without closing their connections.
	Suspended Kind = "a node is suspended"
)

// Failure is the only failure of a node in a plan. That node has a replica, hosts, or both.
type Failure struct {
	Kind    Kind
	At, For time.Duration
	// The roles of its replicas, as in a Fault.
	Roles []int
	Hosts []Host
}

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
	// Placement has its log on volumes, as with HA. By default the chart keeps it in memory.
	HasClaims bool
	// The drain settings that the app Reports sends, as members of the JSON object of /dapr/config.
	Drain   string
	Hosts   []Host
	Changes []Change
	// It is nil if all processes can always reach each other.
	Failure *Failure
}

var (
	releases = []string{"1.16", "1.17", "1.18", "1.19"}
	leased   = releases[2:]
	drains   = []string{
		``,
		`"drainRebalancedActors": false`,
		`"drainRebalancedActors": true, "drainOngoingCallTimeout": "10s"`,
		`"drainRebalancedActors": true, "drainOngoingCallTimeout": "0h0m30s0ms"`,
		`"drainRebalancedActors": true, "drainOngoingCallTimeout": "60s"`,
		`"entitiesConfig": [{"entities": ["Report"], "drainRebalancedActors": true, "drainOngoingCallTimeout": "20s"}]`,
	}
)

// ForActors returns a plan in which real sidecars host actors. A node fails in every third seed.
func ForActors(seed uint64) Plan {
	d := &draft{Rand: rand.New(rand.NewPCG(seed, 1))}
	d.replicas = pick(d, 1, 3, 3)
	f := &fleetDraft{draft: d, Fleet: &Fleet{HasClaims: d.IntN(4) == 0, Drain: pick(d, drains...)}, releases: releases}
	apps, hasFailure := []App{Reports, Reports, Carts, Neighbour}, seed%3 == 0
	if hasFailure {
		// Older sidecars have no lease, and only the operator's eviction stops their actors.
		d.replicas, f.releases, apps = 3, leased, append(apps, Reports, Carts)
	}
	if d.IntN(4) > 0 {
		f.releases = []string{pick(d, f.releases...)}
	}
	for _, app := range apps {
		f.Hosts = append(f.Hosts, f.newHost(app))
	}
	if hasFailure {
		f.addFailure()
	} else {
		for at := 1.0; at < 60; at += d.between(10, 30) {
			f.addBurst(at)
		}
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

func inSeconds(count float64) time.Duration { return time.Duration(count * float64(time.Second)) }

func (f *fleetDraft) change(kind Kind, at, length float64, host, joining Host) {
	f.Changes = append(f.Changes, Change{kind, inSeconds(at), inSeconds(length), host, joining})
}

// addFailure lets a node fail, usually for longer than a hold, and changes hosts on the other nodes meanwhile.
func (f *fleetDraft) addFailure() {
	at, length := f.between(4, 8), pick(f.draft, f.between(3, 40), f.between(40, 70), f.between(70, 100), f.between(70, 100))
	f.Failure = &Failure{Kind: pick(f.draft, CutOff, CutOff, Suspended), At: inSeconds(at), For: inSeconds(length)}
	apps := pick(f.draft, nil, []App{Reports}, []App{Reports}, []App{Reports, Carts})
	if apps == nil || f.IntN(2) == 0 {
		f.Failure.Roles = []int{f.IntN(f.replicas)}
	}
	for _, app := range apps {
		f.Failure.Hosts = append(f.Failure.Hosts, pick(f.draft, f.hostsOf(app)...))
	}
	f.running = slices.DeleteFunc(f.running, func(h Host) bool { return slices.Contains(f.Failure.Hosts, h) })
	if f.IntN(2) == 0 {
		f.change(LongCalls, at+f.between(-3, 30), f.between(3, 20), Host{}, Host{})
	}
	// A table is on its way at about the time of the failure.
	if f.IntN(2) == 0 {
		f.change(Join, at-f.between(0, 3), 0, Host{}, f.newHost(Reports))
	}
	// All sound hosts of the other app are replaced, so its actors depend on a new host.
	old, replaced := f.hostsOf(Carts), at+f.between(8, 30)
	f.change(Join, replaced, 0, Host{}, f.newHost(Carts))
	for _, host := range old {
		f.change(Leave, replaced+f.between(3, 6), 0, host, Host{})
	}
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
	if f.Failure != nil {
		title += ", " + string(f.Failure.Kind)
	}
	return title
}

func (f *Fleet) schedule() string {
	text := fmt.Sprintf("  drain settings {%s}; claims: %t; hosts %v:\n", f.Drain, f.HasClaims, f.Hosts)
	if n := f.Failure; n != nil {
		text += fmt.Sprintf("    at %4.1f s for %4.1f s: %s with the replicas %v and the hosts %v\n",
			n.At.Seconds(), n.For.Seconds(), n.Kind, n.Roles, n.Hosts)
	}
	for _, c := range f.Changes {
		text += fmt.Sprintf("    at %4.1f s for %4.1f s: %s%v%v\n", c.At.Seconds(), c.For.Seconds(), c.Kind, c.Host, c.New)
	}
	return text
}
