package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// commandLimit is how long a command that stops or starts the broker may take.
const commandLimit = 5 * time.Minute

// shellCommand returns a function that runs the command of a flag, or nil if the command is empty. The error of
// the function contains the command's output.
func shellCommand(flag, command string) func(context.Context) error {
	if command == "" {
		return nil
	}
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, commandLimit)
		defer cancel()
		cmd := exec.CommandContext(ctx, "sh", "-c", command)
		if runtime.GOOS == "windows" {
			cmd = exec.CommandContext(ctx, "cmd", "/C", command)
		}
		// A broker that the command starts in the background inherits the output. A pipe would kill that broker
		// with SIGPIPE as soon as nobody reads it.
		output, err := os.CreateTemp("", "moldau-compat-*.log")
		if err != nil {
			return fmt.Errorf("the command of %s: %w", flag, err)
		}
		defer func() {
			_ = output.Close()
			_ = os.Remove(output.Name())
		}()
		cmd.Stdout, cmd.Stderr = output, output
		err = cmd.Run()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			err = fmt.Errorf("%w: the command must start the broker in the background, and return", ctx.Err())
		}
		printed, _ := os.ReadFile(output.Name()) // The output only adds to the error.
		return fmt.Errorf("the command of %s: %w\n%s", flag, err, printed[max(0, len(printed)-2000):])
	}
}
