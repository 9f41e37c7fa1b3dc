// Package bed runs the replicas of a service, each with its own network namespace, volume and clock.
package bed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"robustness/disk"
)

// A private tmpfs. `ip netns` needs to write to this folder.
const scratch = "/run"

// Options describe a cluster.
type Options struct {
	// "scheduler" or "placement".
	Service  string
	Replicas int
	// So many of the replicas are absent at first. They are the last ones, and start with Release.
	Absent int
	// The start of each replica's name, which its number follows.
	Prefix string
	// Folders with that program. A replica takes the next one at each start.
	Programs []string
	Flags    []string
	// Placement keeps its Raft log in memory, and does not use its volume.
	IsLogInMemory bool
	// The folder for the replicas' logs.
	Logs string
}

// Isolation gives a process the namespaces that Prepare needs. Its mounts, links and children all end with it.
func Isolation() *syscall.SysProcAttr {
	isolation := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID}
	if os.Getuid() != 0 {
		isolation.Cloneflags |= syscall.CLONE_NEWUSER
		isolation.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		isolation.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return isolation
}

// Prepare must precede everything else in this package, in a process that was started with Isolation.
func Prepare() {
	if os.Getpid() != 1 {
		panic("this process has no namespaces of its own")
	}
	Must(syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	Must(syscall.Mount("tmpfs", scratch, "tmpfs", 0, ""))
	buildClockLibrary()
	becomeRouter()
}

// Start runs the replicas until this process ends.
func Start(options Options) []*Replica {
	var replicas []*Replica
	for index := range options.Replicas {
		name := fmt.Sprint(options.Prefix, index)
		output, err := os.Create(filepath.Join(options.Logs, name+".log"))
		Must(err)
		r := &Replica{Node: NewNode(name), Index: index, Volume: disk.New(scratch + "/volume-" + name), options: options, output: output}
		r.ShiftClock(0)
		Must(r.Volume.Mount())
		replicas = append(replicas, r)
	}
	present := replicas[:options.Replicas-options.Absent]
	for _, r := range replicas {
		if r.Index >= len(present) {
			r.holds++
		}
		r.List(present)
		go r.supervise()
	}
	return replicas
}

// List sets the members that the replica's flags name from its next start on.
func (r *Replica) List(members []*Replica) {
	defer r.lock()()
	r.flags = append(r.flagsAmong(members), r.options.Flags...)
}

func (r *Replica) flagsAmong(all []*Replica) []string {
	members := func(format string) string {
		var list []string
		for _, member := range all {
			list = append(list, fmt.Sprintf(format, member.Name, member.IP()))
		}
		return strings.Join(list, ",")
	}
	flags := []string{"--id=" + r.Name, "--listen-address=" + r.IP(), "--port=" + sidecarPort}
	if r.options.Service == "placement" {
		if !r.options.IsLogInMemory {
			flags = append(flags, "--raft-logstore-path="+r.Volume.Path+"/raft")
		}
		return append(flags, "--initial-cluster="+members("%s=%s:8201"))
	}
	return append(flags, "--etcd-initial-cluster="+members("%s=http://%s:2380"), "--etcd-data-dir="+r.Volume.Path)
}

// Must ends the trial if the test bed itself fails.
func Must(err error) {
	if err != nil {
		panic(err)
	}
}

func run(input, program string, arguments ...string) {
	command := exec.Command(program, arguments...)
	command.Stdin = strings.NewReader(input)
	if output, err := command.CombinedOutput(); err != nil {
		panic(fmt.Sprintf("%v: %v: %s", command, err, output))
	}
}
