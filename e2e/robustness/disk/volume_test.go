package disk

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

var synced, unsynced = bytes.Repeat([]byte("s"), 700), bytes.Repeat([]byte("u"), 9000)

func halfSyncedLog() (*Volume, *entry) {
	v := New("")
	v.Restore(Copy{"log": synced})
	log := v.entries()["log"]
	log.write(unsynced, len(synced))
	return v, log
}

func TestAPowerCutLosesOnlyWhatWasNotSynced(t *testing.T) {
	for seed := range uint64(100) {
		v, log := halfSyncedLog()
		fate := Fate(seed % 4)
		torn := v.LosePower(fate, rand.New(rand.NewPCG(seed, 0)))
		rest, hasSynced := bytes.CutPrefix(log.read(0, capacity), synced)
		isWhole := bytes.Equal(rest, unsynced)
		if !hasSynced || isWhole != (fate == Kept) || (torn != nil) != (len(rest) > 0 && !isWhole) {
			t.Errorf("seed %d leaves %d bytes, and tears %v", seed, len(rest), torn)
		}
	}
}

func TestALaterSyncDoesNotStoreWhatAFailedOneHasDropped(t *testing.T) {
	for condition, isStored := range map[Condition]bool{FailingSyncs: true, DroppingSyncs: false} {
		v, log := halfSyncedLog()
		end := v.Begin(condition)
		if _, errno := v.sync(log); errno == 0 || end() != 1 {
			t.Fatal("the sync did not fail")
		}
		if _, errno := v.sync(log); errno != 0 || bytes.HasSuffix(v.Copy()["log"], unsynced) != isStored {
			t.Errorf("condition %d: %v, or wrong content", condition, errno)
		}
	}
}
