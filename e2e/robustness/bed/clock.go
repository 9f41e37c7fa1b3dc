package bed

import (
	_ "embed"
	"encoding/binary"
	"os"
	"time"
)

// Time namespaces cannot shift the wall clock, so a preloaded library does.
//
//go:embed preload/clock.c
var clockSource string

const clockLibrary = scratch + "/clock.so"

func buildClockLibrary() {
	run(clockSource, "cc", "-shared", "-fPIC", "-o", clockLibrary, "-x", "c", "-", "-ldl")
}

func (r *Replica) clockFile() string { return scratch + "/clock-" + r.Name }

// ShiftClock lets the wall clock of this replica jump.
func (r *Replica) ShiftClock(by time.Duration) {
	defer r.lock()()
	r.clockShift += by
	file, err := os.OpenFile(r.clockFile(), os.O_WRONLY|os.O_CREATE, 0o644)
	Must(err)
	defer file.Close()
	Must(binary.Write(file, binary.NativeEndian, int64(r.clockShift.Seconds())))
}
