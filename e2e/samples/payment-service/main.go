// Command payment-service charges orders: by service invocation (`api/charge`) and
// in a workflow that continues when its pod is replaced. Requests can demand
// failures, which test the retries and the circuit breaker in the Resiliency. It
// also counts the orders that it receives from the Subscription. There must be
// none, because the Subscription is scoped to order-processor. Tests of the
// scheduler use its workflows `instalments` and `carry`, and its record of jobs and
// reminders.
package main

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"os"
	"sync"
	"sync/atomic"

	"samples/internal/arrivals"
	"samples/internal/web"
)

type service struct {
	mu       sync.Mutex
	attempts map[string]int
	orders   atomic.Int64
}

// charge is the body of a request. The first `fail_first` attempts fail.
type charge struct {
	Order     string `json:"order"`
	FailFirst int    `json:"fail_first"`
}

func main() {
	s := &service{attempts: make(map[string]int)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	mux.HandleFunc("POST /api/charge", s.charge)
	mux.HandleFunc("POST /api/charge/unreachable-bank/{order}", s.chargeUnreachable)
	mux.HandleFunc("GET /api/attempts/{order}", s.attemptsOf)
	mux.HandleFunc("POST /api/orders/handle", func(w http.ResponseWriter, _ *http.Request) {
		s.orders.Add(1)
		w.WriteHeader(http.StatusOK)
	})
	mux.HandleFunc("GET /seen/orders", func(w http.ResponseWriter, _ *http.Request) {
		web.JSON(w, http.StatusOK, map[string]any{"pod": web.PodName(), "count": s.orders.Load()})
	})

	seen := arrivals.New()
	arrivalRoutes(mux, os.Getenv("ACTOR_TYPE"), seen)
	newJobRoutes(mux)

	ctx, stop := web.SignalContext()
	defer stop()
	settle, err := startSettling(ctx, seen)
	if err != nil {
		slog.Error("workflow worker not started", "error", err)
		os.Exit(1)
	}
	settle.routes(mux)
	if err := web.Serve(web.Env("LISTEN", ":8080"), mux); err != nil {
		slog.Error("payment-service ended", "error", err)
		os.Exit(1)
	}
}

func (s *service) count(order string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.attempts) > 100_000 { // limits the memory during load tests
		clear(s.attempts)
	}
	s.attempts[order]++
	return s.attempts[order]
}

func (s *service) charge(w http.ResponseWriter, r *http.Request) {
	var body charge
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil || body.Order == "" {
		web.JSON(w, http.StatusBadRequest, map[string]string{"error": "the body must be JSON with an order"})
		return
	}
	attempt := s.count(body.Order)
	if attempt <= body.FailFirst {
		web.JSON(w, http.StatusServiceUnavailable, map[string]any{"error": "failed as requested", "attempt": attempt})
		return
	}
	web.JSON(w, http.StatusOK, map[string]any{"order": body.Order, "attempt": attempt, "pod": web.PodName()})
}

func (s *service) chargeUnreachable(w http.ResponseWriter, r *http.Request) {
	attempt := s.count(r.PathValue("order"))
	web.JSON(w, http.StatusServiceUnavailable, map[string]any{"error": "the bank cannot be reached", "attempt": attempt})
}

func (s *service) attemptsOf(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	web.JSON(w, http.StatusOK, map[string]int{"attempts": s.attempts[r.PathValue("order")]})
}
