package bench

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
)

// rerunInNamespaces runs this command again, with more flags, in new Linux namespaces. The child is
// process 1 there, so the kernel ends its brokers when it ends. The child ends with this process.
func rerunInNamespaces(ctx context.Context, out io.Writer, flags ...string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(cmd.Environ(), insideVariable+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
		Pdeathsig:   syscall.SIGKILL,
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("the part cut needs the right to create user namespaces; try it as root: %w", err)
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("the benchmark in its own namespaces: %w", err)
	}
	return nil
}
