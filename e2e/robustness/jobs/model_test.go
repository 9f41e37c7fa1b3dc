package jobs

import (
	"testing"
	"time"
)

func TestAFailedWriteTakesEffectAtMostOnce(t *testing.T) {
	first, second := call{verb: create, value: "1"}, call{verb: create, value: "2"}
	failedDeletion, absent := call{verb: remove, outcome: unknown}, call{verb: get}
	for name, c := range map[string]struct {
		calls   []call
		isLegal bool
	}{
		"no effect":         {[]call{first, failedDeletion, {verb: get, value: "1"}}, true},
		"a late effect":     {[]call{failedDeletion, first, absent}, true},
		"two effects":       {[]call{first, failedDeletion, second, absent}, false},
		"a lost job":        {[]call{first, absent}, false},
		"two creations":     {[]call{first, second}, false},
		"a baseless denial": {[]call{{verb: create, value: "1", outcome: exists}}, false},
	} {
		for index := range c.calls {
			c.calls[index].began, c.calls[index].ended = time.Unix(int64(index), 0), time.Unix(int64(index), 1)
		}
		history := History{calls: c.calls}
		if _, err := history.Check(time.Unix(9, 0), t.TempDir()+"/history.html"); (err == nil) != c.isLegal {
			t.Errorf("%s: %v", name, err)
		}
	}
}
