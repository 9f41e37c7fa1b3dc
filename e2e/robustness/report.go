package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"robustness/plan"
)

// report prints the result of each seed, and adds them up.
type report struct {
	isBedBroken atomic.Bool

	mutex  sync.Mutex
	passed int
	failed []string
	landed map[plan.Kind]int
}

func (r *report) play(p plan.Plan) {
	began := time.Now()
	result, err := playInChild(p.Seed)
	if err != nil {
		r.isBedBroken.Store(true)
		result.Violations = append(result.Violations, fmt.Sprint("the test bed has failed, see events.log: ", err))
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for kind, count := range result.Landed {
		r.landed[kind] += count
	}
	facts := fmt.Sprintf("%.0f s", time.Since(began).Seconds())
	if result.Jobs > 0 {
		facts += fmt.Sprintf(", %d calls judged, %d of %d jobs lost", result.Calls, result.LostJobs, result.Jobs)
	}
	if result.Actors != nil {
		facts += fmt.Sprint(", ", result.Actors)
	}
	if result.NeededPerson {
		facts += ", with a person"
	}
	if len(result.Violations) == 0 {
		r.passed++
		fmt.Printf("passed %s (%s)\n", p.Title(), facts)
		return
	}
	// A starved cluster breaks the rules that have time limits.
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		facts += fmt.Sprintf(", load %s on %d cores", strings.Fields(string(load))[0], runtime.NumCPU())
	}
	r.failed = append(r.failed, fmt.Sprint(p.Seed))
	fmt.Printf("FAILED %s (%s)\n  %s\n%s  logs and volumes: %s\n",
		p.Title(), facts, strings.Join(result.Violations, "\n  "), p.Schedule(), folderOf(p.Seed))
}

func (r *report) finish() error {
	fmt.Println("faults that had an effect:")
	for _, kind := range slices.Sorted(maps.Keys(r.landed)) {
		fmt.Printf("%6d %s\n", r.landed[kind], kind)
	}
	fmt.Printf("%d passed, %d failed\n", r.passed, len(r.failed))
	switch {
	case len(r.failed) > 0:
		return fmt.Errorf("to play the failed seeds again: make robustness %s", replayArguments(r.failed))
	case r.passed == 0:
		return errors.New("no seed was played")
	}
	return nil
}
