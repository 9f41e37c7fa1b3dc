package bed

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"robustness/disk"
)

const (
	// A kubelet waits longer before it restarts a container, which would only make the trials longer.
	restartDelay = 2 * time.Second
	gracePeriod  = 30 * time.Second
	repairLimit  = 90 * time.Second
)

// Replica is a pod: a process that is started again whenever it ends, and its volume.
type Replica struct {
	Node
	Index  int
	Volume *disk.Volume

	options Options
	flags   []string
	// More flags, for the next start only.
	once   []string
	output *os.File
	// The last metrics, and since when they stand for a sound voter.
	metrics []byte
	scraped time.Time

	unmounted sync.Mutex
	mutex     sync.Mutex
	// The last process, and a channel that is closed when it has ended.
	process *os.Process
	ended   chan struct{}
	// How many faults keep it down, and how many keep it suspended.
	holds, pauses int
	starts        int
	exits         []string
	clockShift    time.Duration
}

func (r *Replica) lock() (unlock func()) {
	r.mutex.Lock()
	return r.mutex.Unlock
}

func (r *Replica) program() string {
	return filepath.Join(r.options.Programs[(r.Index+r.starts)%len(r.options.Programs)], r.options.Service)
}

func (r *Replica) command(ctx context.Context, arguments []string) *exec.Cmd {
	command := r.Command(ctx, r.program(), arguments...)
	command.Env = []string{"LD_PRELOAD=" + clockLibrary, "CLOCK_SHIFT_FILE=" + r.clockFile()}
	return command
}

func (r *Replica) supervise() {
	for range time.Tick(50 * time.Millisecond) {
		if command := r.start(); command != nil && r.exitsByItself(command) {
			time.Sleep(restartDelay)
		}
	}
}

func (r *Replica) start() *exec.Cmd {
	defer r.lock()()
	if r.holds > 0 || r.pauses > 0 {
		return nil
	}
	r.starts++
	log.Printf("%s starts %s", r, r.program())
	command := r.command(context.Background(), append(r.once, r.flags...))
	r.once = nil
	command.Stdout, command.Stderr = r.output, r.output
	Must(command.Start())
	r.process, r.ended = command.Process, make(chan struct{})
	return command
}

func (r *Replica) exitsByItself(command *exec.Cmd) bool {
	err := command.Wait()
	defer r.lock()()
	close(r.ended)
	if r.holds == 0 {
		r.exits = append(r.exits, fmt.Sprintf("%v: %s", err, r.lastLogged()))
		log.Printf("%s exits by itself: %s", r, r.exits[len(r.exits)-1])
	}
	return r.holds == 0
}

// Exits returns the status and the last message of each process that has ended by itself.
func (r *Replica) Exits() []string {
	defer r.lock()()
	return r.exits
}

func (r *Replica) lastLogged() string {
	text, err := os.ReadFile(r.output.Name())
	Must(err)
	return LastLine(string(text))
}

// LastLine returns the last line that is not empty.
func LastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndex(text, "\n")+1:]
}

// Signal sends a signal that ends the process, and returns whether there was one. No other starts before Release.
func (r *Replica) Signal(signal syscall.Signal) bool {
	defer r.lock()()
	r.holds++
	return r.process.Signal(signal) == nil
}

// AwaitEnd follows Signal. It kills the process after the grace period.
func (r *Replica) AwaitEnd() {
	r.mutex.Lock()
	process, ended := r.process, r.ended
	r.mutex.Unlock()
	defer time.AfterFunc(gracePeriod, func() { _ = process.Kill() }).Stop()
	<-ended
}

// Release undoes one call of Signal.
func (r *Replica) Release() {
	defer r.lock()()
	r.holds--
}

// Starts returns how many processes were started so far. One that replaces its program by exec counts once.
func (r *Replica) Starts() int {
	defer r.lock()()
	return r.starts
}

// RestartWith stops the process in order, and gives the next one these flags too.
func (r *Replica) RestartWith(flags ...string) {
	r.Signal(syscall.SIGTERM)
	defer r.Release()
	r.AwaitEnd()
	defer r.lock()()
	r.once = flags
}

// HasLogged returns whether any of its processes has logged this text.
func (r *Replica) HasLogged(text string) bool {
	all, err := os.ReadFile(r.output.Name())
	Must(err)
	return strings.Contains(string(all), text)
}

// Pause suspends the process, and returns whether there was one.
func (r *Replica) Pause() bool {
	defer r.lock()()
	r.pauses++
	return r.process.Signal(syscall.SIGSTOP) == nil
}

// Resume undoes one call of Pause.
func (r *Replica) Resume() {
	defer r.lock()()
	if r.pauses--; r.pauses == 0 {
		// It may have been killed meanwhile.
		_ = r.process.Signal(syscall.SIGCONT)
	}
}

// Remount changes the volume of a replica whose process has ended, and empties its page cache.
func (r *Replica) Remount(change func()) {
	r.unmounted.Lock()
	defer r.unmounted.Unlock()
	Must(r.Volume.Unmount())
	change()
	Must(r.Volume.Mount())
}

// Repair runs `scheduler repair` as `kubectl exec` would, and returns what it prints.
func (r *Replica) Repair(flags ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), repairLimit)
	defer cancel()
	r.mutex.Lock()
	command := r.command(ctx, append([]string{"repair"}, flags...))
	r.mutex.Unlock()
	log.Printf("%s: scheduler repair %v", r, flags)
	output, err := command.CombinedOutput()
	log.Printf("%s: the repair ends with %v:\n%s", r, command.ProcessState, output)
	return string(output), err
}
