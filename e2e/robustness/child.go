package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"robustness/bed"
	"robustness/trial"
)

const (
	// Tells a child which seed it plays.
	seedVariable = "DAPRCP_ROBUSTNESS_CHILD"
	childLimit   = 25 * time.Minute
)

func folderOf(seed uint64) string { return filepath.Join(*logs, fmt.Sprint("seed-", seed)) }

// playInChild plays a seed in a process with its own namespaces. An error is one of the test bed.
func playInChild(seed uint64) (result trial.Result, err error) {
	if err := errors.Join(os.RemoveAll(folderOf(seed)), os.MkdirAll(folderOf(seed), 0o755)); err != nil {
		return result, err
	}
	events, err := os.Create(filepath.Join(folderOf(seed), "events.log"))
	if err != nil {
		return result, err
	}
	defer events.Close()
	ctx, cancel := context.WithTimeout(context.Background(), childLimit)
	defer cancel()
	child := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	child.Env = append(os.Environ(), fmt.Sprint(seedVariable, "=", seed))
	child.Stderr, child.SysProcAttr = events, bed.Isolation()
	if _, err := child.StdinPipe(); err != nil {
		return result, err
	}
	output, err := child.Output()
	if err == nil {
		err = json.Unmarshal(output, &result)
	}
	if err == nil && len(result.Violations) == 0 && !*keeps {
		err = os.RemoveAll(folderOf(seed))
	}
	return result, err
}

func playAsChild() error {
	seed, err := strconv.ParseUint(os.Getenv(seedVariable), 10, 64)
	if err != nil {
		return err
	}
	go func() {
		// The input ends when the parent does.
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	p, folders := planOf(seed), []string{*programs}
	if *former != "" {
		folders = append(folders, *former)
	}
	log.SetFlags(log.Lmicroseconds | log.LUTC)
	log.Print(p.Title(), "\n", p.Schedule())
	if p.Fleet != nil {
		return json.NewEncoder(os.Stdout).Encode(trial.RunActors(p, folders, *sidecars, folderOf(seed)))
	}
	return json.NewEncoder(os.Stdout).Encode(trial.Run(p, folders, folderOf(seed)))
}
