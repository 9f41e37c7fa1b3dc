package jobs

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	api "github.com/dapr/dapr/pkg/proto/scheduler/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A failed write may take effect at any later time, which doubles the orders to try. So after this many, the callers
// move on to the jobs of a new app.
const failuresPerApp = 8

var contendedNames = []string{"a1", "a2", "b1"}

// History records concurrent calls about a few jobs.
type History struct {
	lastValue, failures atomic.Int64
	mutex               sync.Mutex
	calls               []call
}

func contendedApp(number int64) string { return fmt.Sprintf("contended-%03d", number) }

func (h *History) call(ctx context.Context, c client) (err error) {
	app, name := contendedApp(h.failures.Load()/failuresPerApp), contendedNames[rand.IntN(len(contendedNames))]
	made, names := call{verb: remove, began: time.Now()}, []string{name}
	switch choice := rand.IntN(20); {
	case choice < 7:
		return h.read(ctx, c, app, name)
	case choice < 15:
		made.verb, made.value = create, fmt.Sprint(h.lastValue.Add(1))
		if choice < 10 {
			made.verb = overwrite
		}
		err = c.put(ctx, job{app: app, name: name, due: distant, data: made.value, overwrites: made.verb == overwrite})
	case choice < 18:
		_, err = c.DeleteJob(ctx, &api.DeleteJobRequest{Name: name, Metadata: metadata(app)})
	case choice < 19:
		names = contendedNames[:2]
		_, err = c.DeleteByNamePrefix(ctx, &api.DeleteByNamePrefixRequest{NamePrefix: "a", Metadata: metadata(app)})
	default:
		names = contendedNames
		_, err = c.DeleteByMetadata(ctx, &api.DeleteByMetadataRequest{Metadata: metadata(app)})
	}
	if status.Code(err) == codes.AlreadyExists {
		made.outcome, err = exists, nil
	} else if err != nil {
		made.outcome = unknown
		h.failures.Add(1)
	}
	// A bulk deletion is not atomic, so it counts as one deletion of each job.
	for _, name := range names {
		h.record(app, name, made)
	}
	return err
}

func (h *History) read(ctx context.Context, c client, app, name string) error {
	began := time.Now()
	found, err := c.GetJob(ctx, &api.GetJobRequest{Name: name, Metadata: metadata(app)})
	if err != nil && status.Code(err) != codes.NotFound {
		return err
	}
	h.record(app, name, call{verb: get, value: string(found.GetJob().GetData().GetValue()), began: began})
	return nil
}

func (h *History) readAll(ctx context.Context, c client) error {
	for number := range h.failures.Load()/failuresPerApp + 1 {
		for _, name := range contendedNames {
			if err := h.read(ctx, c, contendedApp(number), name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (h *History) record(app, name string, made call) {
	made.key, made.ended = app+"/"+name, time.Now()
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.calls = append(h.calls, made)
}
