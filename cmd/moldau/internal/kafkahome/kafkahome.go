// Package kafkahome writes a folder that has the layout of Apache Kafka's distribution, for test fixtures and scripts
// that start Kafka from KAFKA_HOME. Each script in its bin runs a tool of package kafkatools.
package kafkahome

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/kafkatools"
)

// configFiles has the files that Kafka's quick starts name, with the same ids and ports. They listen on loopback,
// and keep the data in the folder, because the system empties its temporary directory.
//
//go:embed config
var configFiles embed.FS

// programPath is where the folder has its copy of the binary. With a copy, the folder can be moved or archived.
const programPath = "libs/moldau"

// script is a shell script and not a link, because some fixtures run it with "bash PATH". It uses exec, so that a
// signal to the fixture's child process reaches the broker.
const script = `#!/bin/sh
KAFKA_HOME=$(CDPATH= cd -P "$(dirname "$0")/.." && pwd) || exit
export KAFKA_HOME
exec "$KAFKA_HOME/` + programPath + `" tool %s "$@"
`

// Write fills dir with a copy of the binary at program, a script for each of the tools that Kafka's distribution has,
// and the settings files. dir must be missing, empty, or written by an earlier call. In the last case its settings
// files stay as they are.
func Write(dir, program string, tools []string) error {
	if err := checkIsOurs(dir); err != nil {
		return err
	}
	binary, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	if err := writeExecutable(filepath.Join(dir, programPath), binary); err != nil {
		return err
	}
	for _, tool := range tools {
		if !strings.HasPrefix(tool, "kafka-") && !strings.HasPrefix(tool, "zookeeper-") {
			continue // Only container images have programs such as nc.
		}
		if err := writeExecutable(filepath.Join(dir, "bin", tool+".sh"), fmt.Appendf(nil, script, strings.Join(kafkatools.CommandLine(tool), " "))); err != nil {
			return err
		}
	}
	return writeMissingConfigFiles(dir)
}

// checkIsOurs keeps Write from replacing the scripts of a real distribution.
func checkIsOurs(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, programPath)); err != nil && len(entries) > 0 {
		return fmt.Errorf("%s has other files already; name an empty or a new folder", dir)
	}
	return nil
}

// writeExecutable removes an old file first, because the system lets nobody write to a running program.
func writeExecutable(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(path, content, 0o755)
}

func writeMissingConfigFiles(dir string) error {
	return fs.WalkDir(configFiles, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		path := filepath.Join(dir, name)
		if entry.IsDir() {
			return os.MkdirAll(path, 0o755)
		}
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		content, err := configFiles.ReadFile(name)
		if err != nil {
			return err
		}
		return os.WriteFile(path, content, 0o644)
	})
}
