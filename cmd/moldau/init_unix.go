//go:build unix

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
)

// containerInitCommand runs as PID 1 of a container, in place of a shell script. The kernel delivers a
// signal to PID 1 only if that process handles it, and a shell handles no signals while it
// waits for the broker. Without this command, a stop request would be ignored, and the
// container engine would kill the container after 10 s.
func containerInitCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "init COMMAND...",
		Short:              "Run a command as the first process of a container, and forward signals to all processes",
		Hidden:             true,
		DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("init: name the command to run")
			}
			code, err := runContainerInit(args)
			if err != nil {
				return err
			}
			os.Exit(code)
			return nil
		},
	}
}

// runContainerInit runs a command and returns its exit code. It forwards each signal to every process
// of the container. After a signal it waits for all processes to exit, not only for the
// command.
func runContainerInit(args []string) (int, error) {
	path, err := exec.LookPath(args[0])
	if err != nil {
		return 0, fmt.Errorf("init: %w", err)
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP)
	child, err := os.StartProcess(path, args, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return 0, fmt.Errorf("init: %w", err)
	}
	ended := make(chan int, 1)
	none := make(chan struct{})
	go reapChildProcesses(child.Pid, ended, none)
	code, stopping := 0, false
	for {
		select {
		case s := <-signals:
			stopping = true
			// Signal all processes (pid -1) only when running as PID 1. Outside a container,
			// that would hit every process of the user.
			to := child.Pid
			if os.Getpid() == 1 {
				to = -1
			}
			// An error only means that the process has ended.
			_ = syscall.Kill(to, s.(syscall.Signal))
		case code = <-ended:
			if !stopping {
				return code, nil
			}
			ended = nil
		case <-none:
			if ended != nil {
				code = <-ended
			}
			return code, nil
		}
	}
}

// reapChildProcesses waits for every child of this process, including inherited orphans. It sends the exit
// code of process pid on the channel "ended", and closes the channel "none" when no children
// are left.
func reapChildProcesses(pid int, ended chan<- int, none chan<- struct{}) {
	defer close(none)
	for {
		var status syscall.WaitStatus
		got, err := syscall.Wait4(-1, &status, 0, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil {
			return
		}
		if got == pid {
			ended <- exitCode(status)
		}
	}
}

// exitCode returns the exit code that a shell would report for the status.
func exitCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
