package trial

import (
	"slices"
	"strconv"
	"time"

	"robustness/actors"
	"robustness/bed"
	"robustness/plan"
)

const (
	// The port at which the scheduler serves the protocol of placement.
	placementPort = "50005"
	// docs/disruptions.md allows the loss of the only replica this much more than any other change.
	onlyReplicaAllowance = 20 * time.Second
)

// RunActors plays a plan with real sidecars, and writes logs into the folder. See bed.Prepare for what it needs.
func RunActors(p plan.Plan, programs []string, sidecars, folder string) Result {
	bed.Prepare()
	options := actors.Options{Sidecars: sidecars, Logs: folder, TrustAnchors: bed.StartSentry(programs[0], folder)}
	t := startControlPlane(p, programs, &options)
	fleet := actors.Start(p.Fleet, options)
	t.probe = fleet.Probe
	err := await(patience, t.checkWhole)
	if err == nil {
		err = await(patience, fleet.BeginLoad)
	}
	if err != nil {
		t.violate("no start", "%v", err)
	} else {
		t.playAndJudgeActors(p, fleet)
	}
	defer t.lock()()
	return t.result
}

// startControlPlane starts the service that places actors, and a scheduler if that is another one. It notes their addresses.
func startControlPlane(p plan.Plan, programs []string, sidecars *actors.Options) *trial {
	options := bed.Options{Service: p.Service, Replicas: p.Replicas, Prefix: "r", Programs: programs, Logs: sidecars.Logs}
	var flags []string
	if p.Service == "scheduler" {
		flags = []string{"--placement-enabled", "--placement-port=" + placementPort, "--placement-leader-address=" + bed.ServiceAddress}
		flags = append(flags, "--one-replica-per-sidecar="+strconv.FormatBool(p.HasOneReplicaPerSidecar))
	} else if !p.Fleet.HasClaims || p.Replicas == 1 {
		options.IsLogInMemory, sidecars.ReplicasWithTable = true, p.Replicas/2+1
	}
	options.Flags = slices.Concat(bed.MTLSFlags, flags)
	t := newTrial(bed.Start(options), options.Logs)
	bed.ServeAsService(t.replicas)
	for _, r := range t.replicas {
		if p.Service == "scheduler" {
			sidecars.Placement = append(sidecars.Placement, r.IP()+":"+placementPort)
			sidecars.Schedulers = append(sidecars.Schedulers, r.Address())
		} else {
			sidecars.Placement = append(sidecars.Placement, r.Address())
		}
	}
	if p.Service == "placement" {
		options.Service, options.Replicas, options.Prefix, options.Flags = "scheduler", 1, "scheduler-", bed.MTLSFlags
		sidecars.Schedulers = []string{bed.Start(options)[0].Address()}
	}
	return t
}

func (t *trial) playAndJudgeActors(p plan.Plan, fleet *actors.Fleet) {
	steps := []func(){func() { t.play(p.Episodes[0]) }}
	for _, fault := range p.Episodes[0].Faults {
		steps = append(steps, func() {
			time.Sleep(fault.At)
			if p.Replicas == 1 {
				fault.For += onlyReplicaAllowance
			}
			fleet.Disturb(fault.Kind, "", fault.For)
		})
	}
	for _, change := range p.Fleet.Changes {
		steps = append(steps, func() {
			time.Sleep(change.At)
			fleet.Apply(change)
			t.update(func() { t.result.Landed[change.Kind]++ })
		})
	}
	if failure := p.Fleet.Failure; failure != nil {
		steps = append(steps, func() {
			time.Sleep(failure.At)
			var replicas []*bed.Replica
			for _, role := range failure.Roles {
				replicas = append(replicas, t.leaderFirst()[role])
			}
			fleet.Fail(*failure, replicas)
			t.update(func() { t.result.Landed[failure.Kind]++ })
		})
	}
	sideBySide(steps, func(step func()) { step() })
	ended := time.Now()
	// Long turns may have queued behind each other.
	if err := await(2*patience, t.checkWhole); err != nil {
		t.violate("no recovery", "%v", err)
	} else if err := await(patience, func() error { return fleet.CheckReminders(ended) }); err != nil {
		t.violate("no delivery", "%v", err)
	}
	summary := fleet.History().Judge(t.violate)
	t.update(func() { t.result.Actors = summary })
}
