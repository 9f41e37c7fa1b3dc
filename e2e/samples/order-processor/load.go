package main

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"samples/internal/sidecar"
	"samples/internal/web"
)

// maxTroubled limits the recorded calls of each kind. At 10 calls per second it is reached after six minutes.
const maxTroubled = 3600

// slow is the time from which a successful call is recorded.
const slow = time.Second

// load makes calls of each kind at a fixed rate, and records every failed or slow one with
// its time. Tests disturb the cluster meanwhile.
type load struct {
	client *sidecar.Client
	mu     sync.Mutex
	stop   context.CancelFunc
	kinds  map[string]*tally
}

type tally struct {
	Calls    int        `json:"calls"`
	Troubled []troubled `json:"troubled"`
	// Unlisted counts the failed or slow calls beyond maxTroubled.
	Unlisted int `json:"unlisted"`
	// Running has the start of each call that has not ended, by its number.
	Running map[int]int64 `json:"running"`
}

// troubled is a failed or slow call. Times are in milliseconds.
type troubled struct {
	At    int64  `json:"at"`
	Took  int64  `json:"took"`
	Error string `json:"error,omitempty"`
}

func newLoad(client *sidecar.Client) *load {
	return &load{client: client, kinds: make(map[string]*tally)}
}

func (l *load) routes(mux *http.ServeMux) {
	mux.HandleFunc("POST /load/start", func(w http.ResponseWriter, r *http.Request) {
		rate, err := strconv.ParseFloat(r.URL.Query().Get("rate"), 64)
		if err != nil || rate < 0.01 || rate > 1000 {
			web.JSON(w, http.StatusBadRequest, map[string]string{"error": "rate must be 0.01 to 1000 calls a second"})
			return
		}
		l.start(rate, strings.FieldsFunc(r.URL.Query().Get("peers"), func(c rune) bool { return c == ',' }))
		web.JSON(w, http.StatusOK, map[string]float64{"rate": rate})
	})
	mux.HandleFunc("POST /call/{app}", func(w http.ResponseWriter, r *http.Request) {
		if err := l.callPeer(r.Context(), r.PathValue("app")); err != nil {
			web.JSON(w, http.StatusBadGateway, map[string]string{"error": err.Error()})
			return
		}
		web.JSON(w, http.StatusOK, map[string]string{"called": r.PathValue("app")})
	})
	mux.HandleFunc("POST /load/stop", func(w http.ResponseWriter, _ *http.Request) {
		l.halt()
		l.report(w)
	})
	mux.HandleFunc("GET /load/report", func(w http.ResponseWriter, _ *http.Request) { l.report(w) })
}

func (l *load) report(w http.ResponseWriter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	web.JSON(w, http.StatusOK, map[string]any{"pod": web.PodName(), "now": time.Now().UTC(), "kinds": l.kinds})
}

func (l *load) halt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stop != nil {
		l.stop()
		l.stop = nil
	}
}

// callPeer invokes another application that runs this program.
func (l *load) callPeer(ctx context.Context, app string) error {
	return l.client.Call(ctx, http.MethodGet, "/v1.0/invoke/"+app+"/method/healthz", nil, nil)
}

// start discards earlier results, and starts the calls. The peers are called in turn.
func (l *load) start(rate float64, peers []string) {
	l.halt()
	ctx, cancel := context.WithCancel(context.Background())
	l.mu.Lock()
	l.stop = cancel
	l.kinds = make(map[string]*tally)
	l.mu.Unlock()
	calls := map[string]func(context.Context, int) error{
		"state": func(ctx context.Context, n int) error {
			key := fmt.Sprintf("load-%s-%d", web.PodName(), n%100)
			return l.client.Call(ctx, http.MethodPost, stateURL, []record{{Key: key, Value: n}}, nil)
		},
		"invoke": func(ctx context.Context, n int) error {
			body := map[string]any{"order": fmt.Sprintf("load-%d", n%1000)}
			return l.client.Call(ctx, http.MethodPost, "/v1.0/invoke/payment-service/method/api/charge", body, nil)
		},
		"publish": func(ctx context.Context, n int) error {
			return l.client.Call(ctx, http.MethodPost, "/v1.0/publish/pubsub/orders", order{ID: fmt.Sprintf("load-%d", n%1000)}, nil)
		},
		"actor": func(ctx context.Context, n int) error {
			return l.client.Call(ctx, http.MethodPost, actorURL(fmt.Sprintf("load-%d", n%10))+"/method/touch", nil, nil)
		},
	}
	if len(peers) > 0 {
		calls["peer"] = func(ctx context.Context, n int) error { return l.callPeer(ctx, peers[n%len(peers)]) }
	}
	for kind, call := range calls {
		counts := &tally{Troubled: []troubled{}, Running: map[int]int64{}}
		l.mu.Lock()
		l.kinds[kind] = counts
		l.mu.Unlock()
		go l.run(ctx, rate, counts, call)
	}
}

// run starts a call at each tick, even if earlier ones have not ended. Otherwise
// a call that hangs would hide the failures of those after it.
func (l *load) run(ctx context.Context, rate float64, counts *tally, call func(context.Context, int) error) {
	tick := time.NewTicker(time.Duration(float64(time.Second) / rate))
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		began := time.Now()
		l.mu.Lock()
		counts.Running[n] = began.UnixMilli()
		l.mu.Unlock()
		go func() {
			limited, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			err := call(limited, n)
			l.mu.Lock()
			defer l.mu.Unlock()
			counts.Calls++
			delete(counts.Running, n)
			ended := troubled{At: began.UnixMilli(), Took: time.Since(began).Milliseconds()}
			if err != nil {
				ended.Error = err.Error()
			} else if time.Since(began) < slow {
				return
			}
			if len(counts.Troubled) < maxTroubled {
				counts.Troubled = append(counts.Troubled, ended)
			} else {
				counts.Unlisted++
			}
		}()
	}
}
