package main

import (
	"net/http"
	"time"

	"github.com/dapr/durabletask-go/workflow"

	"samples/internal/arrivals"
	"samples/internal/web"
)

// instalments is the input of the workflow `instalments`. Before each instalment
// the workflow waits for a timer, and then it runs the activity `pay`. It ends
// with the event `paid`, and returns the number of instalments.
type instalments struct {
	Seconds int `json:"seconds"`
}

func payInstalments(ctx *workflow.WorkflowContext) (any, error) {
	var plan instalments
	if err := ctx.GetInput(&plan); err != nil {
		return nil, err
	}
	for count := 0; ; count++ {
		// The wait fails when its timer fires.
		if ctx.WaitForExternalEvent("paid", time.Duration(plan.Seconds)*time.Second).Await(nil) == nil {
			return count, nil
		}
		if err := ctx.CallActivity("pay", workflow.WithActivityInput(ctx.ID())).Await(nil); err != nil {
			return nil, err
		}
	}
}

// pay returns an activity that records its arrival with the id of the workflow.
func pay(seen *arrivals.Log) workflow.Activity {
	return func(ctx workflow.ActivityContext) (any, error) {
		var id string
		if err := ctx.GetInput(&id); err != nil {
			return nil, err
		}
		seen.Add(id)
		return id, nil
	}
}

// arrivalRoutes records when jobs and reminders arrive at this pod. The pod hosts
// an actor type unless `actorType` is empty.
func arrivalRoutes(mux *http.ServeMux, actorType string, seen *arrivals.Log) {
	mux.Handle("GET /arrivals", seen)
	mux.HandleFunc("POST /job/{name}", seen.Handler)
	if actorType == "" {
		return
	}
	mux.HandleFunc("GET /dapr/config", func(w http.ResponseWriter, _ *http.Request) {
		web.JSON(w, http.StatusOK, map[string]any{"entities": []string{actorType}})
	})
	mux.HandleFunc("PUT /actors/{type}/{id}/method/remind/{name}", seen.Handler)
	mux.HandleFunc("DELETE /actors/{type}/{id}", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
}
