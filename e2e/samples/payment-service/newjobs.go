package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"samples/internal/sidecar"
	"samples/internal/web"
)

// jobPlan says how many jobs are scheduled per second, and when each is due.
type jobPlan struct {
	Rate    int    `json:"rate"`
	DueTime string `json:"dueTime"`
}

// jobRequest is the attempt to schedule a job. Times are in milliseconds.
type jobRequest struct {
	At    int64  `json:"at"`
	Took  int64  `json:"took"`
	Error string `json:"error,omitempty"`
}

// newJobRoutes starts and stops the scheduling of jobs. A test that sent each
// request itself would also measure the API server, through which it reaches pods.
func newJobRoutes(mux *http.ServeMux) {
	stop, results := make(chan struct{}), make(chan map[string]jobRequest)
	mux.HandleFunc("POST /new-jobs/start", func(w http.ResponseWriter, r *http.Request) {
		var plan jobPlan
		if err := json.NewDecoder(r.Body).Decode(&plan); err != nil || plan.Rate < 1 || plan.Rate > 1000 {
			web.JSON(w, http.StatusBadRequest, map[string]string{"error": "the body must be JSON with a rate of 1 to 1000"})
			return
		}
		go func() { results <- scheduleUntil(stop, plan) }()
		web.JSON(w, http.StatusOK, plan)
	})
	mux.HandleFunc("POST /new-jobs/stop", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case stop <- struct{}{}:
			web.JSON(w, http.StatusOK, <-results)
		case <-time.After(10 * time.Second):
			web.JSON(w, http.StatusConflict, map[string]string{"error": "this process schedules no jobs"})
		}
	})
}

// scheduleUntil returns the requests by the names of their jobs, which sort by time. No
// request waits for the one before, because one that hangs would hide later failures.
func scheduleUntil(stop <-chan struct{}, plan jobPlan) map[string]jobRequest {
	var mu sync.Mutex
	var running sync.WaitGroup
	client, requests := sidecar.New(), map[string]jobRequest{}
	job := map[string]string{"dueTime": plan.DueTime, "data": "once"}
	tick := time.NewTicker(time.Second / time.Duration(plan.Rate))
	defer tick.Stop()
	for {
		select {
		case <-stop:
			running.Wait()
			return requests
		case <-tick.C:
		}
		began := time.Now()
		running.Add(1)
		go func() {
			defer running.Done()
			name := fmt.Sprintf("once-%d", began.UnixNano())
			err := client.Call(context.Background(), http.MethodPost, "/v1.0-alpha1/jobs/"+name, job, nil)
			request := jobRequest{At: began.UnixMilli(), Took: time.Since(began).Milliseconds()}
			if err != nil {
				request.Error = err.Error()
			}
			mu.Lock()
			defer mu.Unlock()
			requests[name] = request
		}()
	}
}
