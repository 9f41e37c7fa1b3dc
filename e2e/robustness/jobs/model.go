package jobs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type (
	verb    string
	outcome string
)

const (
	get       verb = "get"
	create    verb = "create"
	overwrite verb = "overwrite"
	remove    verb = "delete"

	done    outcome = ""
	exists  outcome = "exists"
	unknown outcome = "unknown"
)

// call is a request about one job, with its answer.
type call struct {
	key  string
	verb verb
	// What was written or read. It is empty for no job.
	value        string
	outcome      outcome
	began, ended time.Time
}

// model is one job, whose state is its value.
var model = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		switch c := input.(call); {
		case c.verb == get:
			return state == c.value, state
		case c.verb == create && state != "":
			return c.outcome != done, state
		default:
			return c.outcome != exists, c.value
		}
	},
	DescribeOperation: func(input, _ any) string {
		c := input.(call)
		return fmt.Sprintf("%s(%s) %s at %s", c.verb, c.value, c.outcome, c.began.UTC().Format("15:04:05.000"))
	},
}

// Check fails unless the calls before a time are linearizable, and then draws them in an HTML file. It returns their number.
func (h *History) Check(until time.Time, drawing string) (count int, err error) {
	for key, operations := range h.operations(until) {
		count += len(operations)
		switch result, details := porcupine.CheckOperationsVerbose(model, operations, time.Minute); result {
		case porcupine.Illegal:
			err = fmt.Errorf("no order explains the calls about %s; see %s", key, drawing)
			return count, errors.Join(err, porcupine.VisualizePath(model, details, drawing))
		case porcupine.Unknown:
			return count, fmt.Errorf("no order of the calls about %s was found in a minute", key)
		}
	}
	return count, nil
}

func (h *History) operations(until time.Time) map[string][]porcupine.Operation {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	slices.SortFunc(h.calls, func(a, b call) int { return a.began.Compare(b.began) })
	byKey, rowEnds := map[string][]porcupine.Operation{}, map[string][]time.Time{}
	for _, c := range h.calls {
		if c.outcome == unknown || c.ended.After(until) {
			c.outcome, c.ended = unknown, until
		}
		if c.began.After(until) || c.verb == get && c.outcome == unknown {
			continue
		}
		// Calls that overlap are drawn in different rows.
		row := slices.IndexFunc(rowEnds[c.key], c.began.After)
		if row < 0 {
			row, rowEnds[c.key] = len(rowEnds[c.key]), append(rowEnds[c.key], c.ended)
		}
		rowEnds[c.key][row] = c.ended
		began, ended := c.began.Sub(h.calls[0].began), c.ended.Sub(h.calls[0].began)
		byKey[c.key] = append(byKey[c.key], porcupine.Operation{ClientId: row, Input: c, Call: int64(began), Return: int64(ended)})
	}
	return byKey
}
