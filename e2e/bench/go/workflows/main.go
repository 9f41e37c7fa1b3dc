// Command workflows is the application of the scheduler's benchmark. It is the worker of a workflow with five
// activities in a row, and runs such workflows when asked:
//
//	GET /run?at-once=32&time=4s
//
// Each of the callers starts a workflow, waits for its end, checks its result, and starts the next one until the time
// is over. The sidecar answers the wait as soon as the workflow has ended; nothing polls. The answer has the number of
// workflows, the time until the last one ended, and the median of their durations.
//
// With --first-after=10ms, the program instead runs one workflow so long after it has started the worker, prints its
// duration in seconds, and ends.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/dapr/durabletask-go/workflow"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	activities = 5
	// expected follows the input in the result: each activity appends its number.
	expected = "12345"
	// patience is the time limit for one workflow.
	patience = time.Minute
)

type step struct {
	Text   string
	Number int
}

// outcome has times in seconds.
type outcome struct {
	Workflows int     `json:"workflows"`
	Took      float64 `json:"took"`
	Median    float64 `json:"median"`
}

func main() {
	listen := flag.String("listen", "", "address of the HTTP server")
	sidecar := flag.String("sidecar", "", "address of the sidecar's gRPC server")
	firstAfter := flag.Duration("first-after", 0, "run only one workflow, this long after the start of the worker")
	flag.Parse()
	if (*listen == "" && *firstAfter == 0) || *sidecar == "" {
		log.Fatal("--sidecar is required, and either --listen or --first-after")
	}
	client, err := startWorker(*sidecar)
	if err != nil {
		log.Fatal(err)
	}
	if *firstAfter > 0 {
		time.Sleep(*firstAfter)
		result, err := runMany(context.Background(), client, 1, 0)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(result.Took)
		return
	}
	http.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /run", func(w http.ResponseWriter, r *http.Request) {
		if err := serve(client, w, r); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	log.Fatal(http.ListenAndServe(*listen, nil))
}

func startWorker(sidecar string) (*workflow.Client, error) {
	conn, err := grpc.NewClient(sidecar, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	registry := workflow.NewRegistry()
	if err := errors.Join(registry.AddWorkflowN("chain", chain), registry.AddActivityN("link", link)); err != nil {
		return nil, err
	}
	client := workflow.NewClient(conn)
	return client, client.StartWorker(context.Background(), registry)
}

func chain(ctx *workflow.WorkflowContext) (any, error) {
	var text string
	if err := ctx.GetInput(&text); err != nil {
		return nil, err
	}
	for number := 1; number <= activities; number++ {
		if err := ctx.CallActivity("link", workflow.WithActivityInput(step{text, number})).Await(&text); err != nil {
			return nil, err
		}
	}
	return text, nil
}

func link(ctx workflow.ActivityContext) (any, error) {
	var input step
	err := ctx.GetInput(&input)
	return input.Text + strconv.Itoa(input.Number), err
}

func serve(client *workflow.Client, w http.ResponseWriter, r *http.Request) error {
	callers, err := strconv.Atoi(r.FormValue("at-once"))
	if err != nil || callers < 1 {
		return fmt.Errorf("at-once is %q, but must be a positive number", r.FormValue("at-once"))
	}
	limit, err := time.ParseDuration(r.FormValue("time"))
	if err != nil {
		return err
	}
	result, err := runMany(r.Context(), client, callers, limit)
	if err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(result)
}

// runMany runs at least one workflow for each caller. The first failure ends all of them.
func runMany(ctx context.Context, client *workflow.Client, callers int, limit time.Duration) (outcome, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	durations := make([][]time.Duration, callers)
	started := time.Now()
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for len(durations[caller]) == 0 || time.Since(started) < limit {
				begin := time.Now()
				if err := runOne(ctx, client); err != nil {
					fail(err)
					return
				}
				durations[caller] = append(durations[caller], time.Since(begin))
			}
		})
	}
	running.Wait()
	took := time.Since(started)
	if err := context.Cause(ctx); err != nil {
		return outcome{}, err
	}
	all := slices.Concat(durations...)
	slices.Sort(all)
	return outcome{Workflows: len(all), Took: took.Seconds(), Median: all[len(all)/2].Seconds()}, nil
}

func runOne(ctx context.Context, client *workflow.Client) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	id := rand.Text()
	if _, err := client.ScheduleWorkflow(ctx, "chain", workflow.WithInstanceID(id), workflow.WithInput(id)); err != nil {
		return fmt.Errorf("start the workflow %s: %w", id, err)
	}
	ended, err := client.WaitForWorkflowCompletion(ctx, id, workflow.WithFetchPayloads(true))
	if err != nil {
		return fmt.Errorf("wait for the workflow %s: %w", id, err)
	}
	status, found, wanted := ended.String(), ended.Output.GetValue(), strconv.Quote(id+expected)
	if status != "COMPLETED" || found != wanted {
		return fmt.Errorf("the workflow %s is %s with the result %s, not COMPLETED with %s", id, status, found, wanted)
	}
	return nil
}
