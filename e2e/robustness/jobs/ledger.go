package jobs

import (
	"context"
	"fmt"
	"log"
	"maps"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	api "github.com/dapr/dapr/pkg/proto/scheduler/v1"
)

// The data of such a job is its name, so a search of a replica's files shows whether it has the job.
var keptName = regexp.MustCompile(`kept-\d{6}`)

// Names is a set of jobs.
type Names map[string]bool

// AddFrom adds the jobs of the ledger that appear in a file.
func (n Names) AddFrom(file []byte) {
	for _, name := range keptName.FindAll(file, -1) {
		n[string(name)] = true
	}
}

// Count returns how many of these jobs are in the set.
func (n Names) Count(names []string) (count int) {
	for _, name := range names {
		if n[name] {
			count++
		}
	}
	return count
}

// Loss is the acknowledged jobs that a list has lacked, or has shown with other data.
type Loss struct {
	Names []string
	// When that was first seen.
	Seen time.Time
}

// Miss is an acknowledged job that a list has lacked.
type Miss struct {
	// When the call that stored the job began, and when a list first lacked it.
	Stored, Seen time.Time
}

// Write is a call that has succeeded.
type Write struct{ Began, Ended time.Time }

// Ledger knows jobs that are written once and never deleted.
type Ledger struct {
	last         atomic.Int64
	mutex        sync.Mutex
	acknowledged []string
	// When the call of each acknowledged job began.
	stored    map[string]time.Time
	lastWrite Write
	listed    Names
	worst     Loss
	misses    map[string]Miss
}

func (l *Ledger) add(ctx context.Context, c client) error {
	name, began := fmt.Sprintf("kept-%06d", l.last.Add(1)), time.Now()
	if err := c.put(ctx, job{app: "ledger", name: name, due: distant, data: name}); err != nil {
		return err
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.acknowledged, l.stored[name], l.lastWrite = append(l.acknowledged, name), began, Write{began, time.Now()}
	return nil
}

func (l *Ledger) audit(ctx context.Context, c client) error {
	expected := l.Acknowledged()
	list, err := c.ListJobs(ctx, &api.ListJobsRequest{Metadata: metadata("ledger")})
	if err != nil {
		return err
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.listed = Names{}
	for _, listed := range list.GetJobs() {
		l.listed[string(listed.GetJob().GetData().GetValue())] = true
	}
	var lost []string
	for _, name := range expected {
		if l.listed[name] {
			continue
		}
		lost = append(lost, name)
		if _, isKnown := l.misses[name]; !isKnown {
			l.misses[name] = Miss{l.stored[name], time.Now()}
		}
	}
	if len(lost) > len(l.worst.Names) {
		log.Printf("a list lacks %d of %d acknowledged jobs, from %s to %s", len(lost), len(expected), lost[0], lost[len(lost)-1])
		if l.worst.Names = lost; l.worst.Seen.IsZero() {
			l.worst.Seen = time.Now()
		}
	}
	return nil
}

// Acknowledged returns the jobs that the scheduler has promised to keep.
func (l *Ledger) Acknowledged() []string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.acknowledged
}

// Listed returns the jobs of the last list.
func (l *Ledger) Listed() Names {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.listed
}

// LastWrite returns the call that was acknowledged last.
func (l *Ledger) LastWrite() Write {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.lastWrite
}

// Misses returns the jobs that any list has lacked, by their names.
func (l *Ledger) Misses() map[string]Miss {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return maps.Clone(l.misses)
}

// Loss returns the largest loss so far.
func (l *Ledger) Loss() Loss {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.worst
}
