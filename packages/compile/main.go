// Command compile builds the binary for the packages: for a release, and when pip or npm installs from git. It is a Go
// program because Windows has no shell. Run it in the root of the repository.
//
//	go run ./packages/compile DIR [OS/ARCH]
//
// It writes DIR/moldau, or DIR/moldau.exe. The default platform is that of this machine.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

func main() {
	if len(os.Args) < 2 || len(os.Args) > 3 {
		fmt.Fprintln(os.Stderr, "usage: go run ./packages/compile DIR [OS/ARCH]")
		os.Exit(2)
	}
	system, arch := runtime.GOOS, runtime.GOARCH
	if len(os.Args) == 3 {
		system, arch, _ = strings.Cut(os.Args[2], "/")
	}
	fmt.Fprintf(os.Stderr, "compiling Moldau for %s/%s with %s; the first time takes a few minutes\n", system, arch, runtime.Version())
	// The slash makes the output a directory, and the go command chooses the name. Without cgo the binary is static.
	build := exec.CommandContext(context.Background(), "go", "build", "-trimpath", "-ldflags", "-s -w", "-o", os.Args[1]+"/", "./cmd/moldau")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch)
	build.Stdout, build.Stderr = os.Stdout, os.Stderr
	if err := build.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "Moldau was not compiled:", err)
		os.Exit(1)
	}
}
