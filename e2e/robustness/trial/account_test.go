package trial

import (
	"strings"
	"testing"
	"time"

	"robustness/bed"
	"robustness/jobs"
)

func at(second int64) time.Time { return time.Unix(second, 0) }

func harmed(harms ...harm) *account {
	a := &account{stores: make([]store, len(harms))}
	for replica, h := range harms {
		a.harm(replica, h, 0, at(1))
	}
	return a
}

func TestALossMustBeUnavoidableAndToldIfItShows(t *testing.T) {
	loss := jobs.Loss{Names: strings.Fields("a b c d e f g"), Seen: at(10)}
	witnessed := func(alerting int, seconds ...int64) *account {
		a := harmed(unharmed, rolledBack, unharmed)
		a.stores[0].jobs = jobs.Names{}
		for _, name := range loss.Names {
			a.stores[0].jobs[name] = true
		}
		for _, second := range seconds {
			a.observe(alerting, bed.Status{AlertsOfStore: true}, 0, at(second))
		}
		return a
	}
	for name, c := range map[string]struct {
		*account
		isExcused bool
	}{
		"a damaged minority":      {harmed(torn, torn, corrupted), false},
		"visible damage":          {harmed(corrupted), false},
		"no trace":                {harmed(rolledBack), true},
		"a silent witness":        {witnessed(0), false},
		"a fleeting alert":        {witnessed(0, 11, 12), false},
		"a lasting alert":         {witnessed(0, 11, 20), true},
		"a rollback that it knew": {witnessed(1, 2, 20), false},
	} {
		if err := c.judge(loss); (err == nil) != c.isExcused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyDamageWithoutAnUnharmedMajorityMayNeedAPerson(t *testing.T) {
	for a, expected := range map[*account]bool{
		harmed(torn, torn, torn):               true,
		harmed(unharmed, unharmed, rolledBack): true,
		harmed(unharmed, torn, corrupted):      false,
	} {
		if a.mustServeByItself() != expected {
			t.Errorf("%v", a.stores)
		}
	}
}

func TestAJobThatWasStoredAfterTheLastRestoreMustStay(t *testing.T) {
	a := harmed(unharmed, unharmed, unharmed)
	a.harm(0, rolledBack, 0, at(10))
	a.harm(1, rolledBack, 0, at(20))
	a.harm(2, corrupted, 0, at(40))
	misses := map[string]jobs.Miss{
		"between the restores": {Stored: at(15), Seen: at(30)},
		"after the restores":   {Stored: at(25), Seen: at(30)},
		"with a flipped bit":   {Stored: at(25), Seen: at(45)},
	}
	if lost := strings.Join(a.lostAfterRestore(misses), ", "); lost != "after the restores" {
		t.Error(lost)
	}
}
