package bed

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Status is what a replica shows in /readyz and in its metrics. It is empty if the replica does not answer.
type Status struct {
	Cluster, Leader, Damage, Health string
	Term, Voters                    int
	Votes, Abstains                 bool

	Answers, IsReady, Leads bool
	// The conditions of the chart's alerts: a damaged or replaced store, and a write that may be lost.
	AlertsOfStore, AlertsOfLoss bool
}

// IsSoundVoter returns whether the replica takes its full part in a cluster with a leader.
func (s Status) IsSoundVoter() bool {
	return s.IsReady && s.Votes && !s.Abstains && s.Damage == "" && (s.Health == "" || s.Health == "sound")
}

func (s Status) String() string {
	if !s.Answers {
		return "no answer"
	}
	return fmt.Sprintf("ready=%t cluster=%.6s term=%d leader=%s voters=%d votes=%t abstains=%t alerts=%t health=%s damage=%q",
		s.IsReady, s.Cluster, s.Term, s.Leader, s.Voters, s.Votes, s.Abstains, s.AlertsOfStore || s.AlertsOfLoss, s.Health, s.Damage)
}

// Its own transport ignores the proxies of the environment.
var web = http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{}}

func (r *Replica) get(portAndPath string) (*http.Response, []byte, error) {
	response, err := web.Get("http://" + r.IP() + portAndPath)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return response, body, err
}

// Status asks the replica. It is for one caller only.
func (r *Replica) Status() (s Status) {
	response, body, err := r.get(":8080/readyz")
	if err != nil || json.Unmarshal(body, &s) != nil {
		return Status{}
	}
	s.Answers, s.IsReady = true, response.StatusCode == http.StatusOK
	s.Leads = s.IsReady && s.Leader == r.Name
	if r.options.Service != "scheduler" {
		return s
	}
	// Metrics are costly, so those of a sound voter are read less often. If they cannot be read, they raise no alert.
	if !s.IsSoundVoter() || time.Since(r.scraped) > 2*time.Second {
		_, r.metrics, _ = r.get(":9090/metrics")
		r.scraped = time.Time{}
		if s.IsSoundVoter() {
			r.scraped = time.Now()
		}
	}
	isPositive := func(series string) bool {
		_, rest, _ := strings.Cut(string(r.metrics), "\ndapr_scheduler_store_"+series+" ")
		text, _, _ := strings.Cut(rest, "\n")
		value, _ := strconv.ParseFloat(text, 64)
		return value > 0
	}
	s.AlertsOfStore = isPositive("damaged") || isPositive(`health{state="replaced"}`)
	s.AlertsOfLoss = isPositive("possible_loss_timestamp_seconds")
	return s
}

// ClockError returns how far the date of the replica's answers is ahead, or 0 if it does not answer.
func (r *Replica) ClockError() time.Duration {
	if response, _, err := r.get(":8080/healthz"); err == nil {
		if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
			return time.Until(date).Round(10 * time.Second)
		}
	}
	return 0
}
