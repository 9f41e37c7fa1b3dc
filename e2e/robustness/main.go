// Command robustness runs clusters of the scheduler and of placement under overlapping faults, and judges them.
// See docs/robustness.md.
package main

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"robustness/plan"
)

var (
	programs = flag.String("programs", "", "folder with the programs scheduler, placement and sentry")
	former   = flag.String("former", "", "folder with those of another release; each replica changes its release at each start")
	sidecars = flag.String("sidecars", "", "folder with daprd-1.16 and so on; the seeds then decide what happens to hosts of actors")
	seedList = flag.String("seeds", "", "seeds to play, such as 7,20..30, where 30 is left out; by default new ones")
	minutes  = flag.Int("minutes", 10, "for how long new seeds are begun")
	only     = flag.String("only", "", "play only the seeds whose title contains this, such as placement or blackout")
	parallel = flag.Int("parallel", 4, "clusters that run at once")
	logs     = flag.String("logs", "target/robustness", "folder for the logs and volumes of failed seeds")
	keeps    = flag.Bool("keep", false, "keep the logs of passed seeds too")
	lists    = flag.Bool("list", false, "only print the schedules")
)

// More than any run can play.
const newSeeds = 100_000

func main() {
	flag.Parse()
	run := playAll
	if os.Getenv(seedVariable) != "" {
		run = playAsChild
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func planOf(seed uint64) plan.Plan {
	if *sidecars != "" {
		return plan.ForActors(seed)
	}
	if *former != "" {
		return plan.ForTwoReleases(seed)
	}
	return plan.New(seed)
}

// replayArguments returns the arguments of make that give these seeds the same plans again.
func replayArguments(seeds []string) string {
	arguments := "REPLAY=" + strings.Join(seeds, ",")
	if *sidecars != "" {
		arguments += " ACTORS=1"
	}
	if *former != "" {
		arguments += " FORMER=" + *former
	}
	return arguments + " PROGRAMS=" + *programs
}

func selectedSeeds() (seeds []uint64, err error) {
	list := *seedList
	if list == "" {
		first := rand.Uint64N(1e9)
		list = fmt.Sprint(first, "..", first+newSeeds)
	}
	for part := range strings.SplitSeq(list, ",") {
		from, to, isRange := strings.Cut(part, "..")
		seed, err := strconv.ParseUint(from, 10, 64)
		end := seed + 1
		if isRange && err == nil {
			end, err = strconv.ParseUint(to, 10, 64)
		}
		if err != nil {
			return nil, fmt.Errorf("-seeds: %q is neither a number nor a range", part)
		}
		for ; seed < end; seed++ {
			if *only == "" || strings.Contains(planOf(seed).Title(), *only) {
				seeds = append(seeds, seed)
			}
		}
	}
	slices.Sort(seeds)
	return slices.Compact(seeds), nil
}

func playAll() error {
	seeds, err := selectedSeeds()
	if err != nil {
		return err
	}
	if *lists {
		for _, seed := range seeds {
			fmt.Print(planOf(seed).Title(), "\n", planOf(seed).Schedule())
		}
		return nil
	}
	if _, err := os.Stat(*programs); err != nil || *parallel < 1 {
		return errors.New("-programs must name a folder, and -parallel must be at least 1")
	}
	var running sync.WaitGroup
	all, slots := report{landed: map[plan.Kind]int{}}, make(chan struct{}, *parallel)
	deadline := time.Now().Add(time.Duration(*minutes) * time.Minute)
	for _, seed := range seeds {
		slots <- struct{}{}
		if *seedList == "" && time.Now().After(deadline) || all.isBedBroken.Load() {
			break
		}
		running.Go(func() {
			all.play(planOf(seed))
			<-slots
		})
	}
	running.Wait()
	return all.finish()
}
