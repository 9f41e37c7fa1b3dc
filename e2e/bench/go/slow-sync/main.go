// Command slow-sync runs a program whose calls of fsync and fdatasync take longer, as on a network disk.
//
//	slow-sync DELAY PROGRAM [ARGUMENT...]   becomes the program, with the same process id
//	slow-sync DELAY                         prints the seconds that are really added to a call
//
// A seccomp filter hands these two calls to a child process, which lets each continue after the delay. So it also works
// for static programs, the child's CPU time is not the program's, and no other call is stopped. (strace --seccomp-bpf
// stops every call of a thread until that thread makes a traced one.) Writes to files with O_SYNC or O_DSYNC are not
// delayed. It needs Linux 5.19, and no privileges.
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// childFlag in place of the program selects the role of the child.
	childFlag = "--child"
	// childListener is the child's file descriptor for the calls: the first of ExtraFiles.
	childListener = 3
	// samples is the number of calls that are timed.
	samples = 51
)

// notification is struct seccomp_notif.
type notification struct {
	id     uint64
	thread uint32
	_      [20]byte
	file   uint64 // the first argument
	_      [40]byte
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	_     int32
	flags uint32
}

// The filter belongs to the thread that installs it, and the child ends with the thread that starts it.
func init() { runtime.LockOSThread() }

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(arguments []string) error {
	if len(arguments) == 0 {
		return errors.New("usage: slow-sync DELAY [PROGRAM [ARGUMENT...]]")
	}
	delay, err := time.ParseDuration(arguments[0])
	if err != nil {
		return err
	}
	program := arguments[1:]
	if slices.Equal(program, []string{childFlag}) {
		return delayCalls(delay)
	}
	if err := handOverCalls(delay); err != nil {
		return err
	}
	if len(program) == 0 {
		return printDelay(delay)
	}
	return fmt.Errorf("start %s: %w", program[0], unix.Exec(program[0], program, os.Environ()))
}

// handOverCalls installs the filter and starts the child.
func handOverCalls(delay time.Duration) error {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("give up new privileges: %w", err)
	}
	// A signal must not make the delay begin again, and the filter must not turn on mitigations that cost CPU time.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("install a seccomp filter: %w", errno)
	}
	listener := os.NewFile(fd, "listener")
	defer listener.Close()
	child := exec.Command("/proc/self/exe", delay.String(), childFlag)
	child.ExtraFiles, child.Stderr = []*os.File{listener}, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return child.Start()
}

// delayCalls lets each call continue after the delay. Calls of several threads wait side by side.
func delayCalls(delay time.Duration) error {
	// A sleeping call holds one of these. Without a free one, the next call would wait longer.
	runtime.GOMAXPROCS(32)
	for {
		var call notification
		if err := control(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)); err != nil {
			if errors.Is(err, unix.ENOENT) {
				continue // the caller was interrupted or killed
			}
			return fmt.Errorf("receive a call: %w", err)
		}
		go func() {
			// Go's own timers may be a millisecond late.
			left := unix.NsecToTimespec(delay.Nanoseconds())
			for errors.Is(unix.Nanosleep(&left, &left), unix.EINTR) {
			}
			answer := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			// This fails only if the caller was killed.
			_ = control(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&answer))
		}()
	}
}

func control(request uintptr, argument unsafe.Pointer) error {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, childListener, request, uintptr(argument)); errno {
		case 0:
			return nil
		case unix.EINTR:
		default:
			return errno
		}
	}
}

// printDelay times calls without a file, which the kernel refuses as soon as they continue.
func printDelay(delay time.Duration) error {
	calls := []func(int) error{unix.Fsync, unix.Fdatasync}
	times := make([]time.Duration, samples)
	for i := range times {
		started := time.Now()
		err := calls[i%len(calls)](-1)
		times[i] = time.Since(started)
		if !errors.Is(err, unix.EBADF) || times[i] < delay {
			return fmt.Errorf("a call ended with %v after %v, not with EBADF after at least %v", err, times[i], delay)
		}
	}
	slices.Sort(times)
	_, err := fmt.Println(times[samples/2].Seconds())
	return err
}
