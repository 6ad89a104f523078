package kafkatools

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// brokerClass is Kafka's main class. Probes and stop scripts look for it in the command lines of processes.
const brokerClass = "kafka.Kafka"

// CommandLine returns the words after "moldau tool" that start a tool. As in Kafka, those of a broker have its class.
func CommandLine(tool string) []string {
	if tool == "kafka-server-start" {
		return []string{"kafka-run-class", brokerClass}
	}
	return []string{tool}
}

// brokerProcess is a broker that runs on this machine.
type brokerProcess struct {
	pid      int
	settings properties // From the broker's server.properties; empty if the file is unreadable.
}

// findBrokerProcesses scans a Linux proc directory for broker processes, that is, processes started
// as kafka-server-start, kafka-run-class kafka.Kafka or moldau serve. The image starts the last under the name kafka.Kafka.
func findBrokerProcesses(proc string) ([]brokerProcess, error) {
	entries, err := os.ReadDir(proc)
	if err != nil {
		return nil, err
	}
	var found []brokerProcess
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		line, err := os.ReadFile(filepath.Join(proc, entry.Name(), "cmdline"))
		if err != nil {
			continue // The process has ended, or belongs to another user.
		}
		args := strings.Split(strings.TrimRight(string(line), "\x00"), "\x00")
		file, ok := brokerConfigPathFromArgs(args)
		if !ok {
			continue
		}
		s := brokerProcess{pid: pid, settings: properties{}}
		if file != "" && !filepath.IsAbs(file) {
			file = filepath.Join(proc, entry.Name(), "cwd", file)
		}
		if settings, err := loadProperties(file); err == nil {
			s.settings = settings
		}
		found = append(found, s)
	}
	return found, nil
}

// brokerConfigPathFromArgs returns the path of the config file in a broker's command line, or "" if
// the command line names no file. ok is false if the command line does not run a broker.
func brokerConfigPathFromArgs(args []string) (file string, ok bool) {
	program := strings.TrimSuffix(filepath.Base(args[0]), ".sh")
	switch class := slices.Index(args, brokerClass); {
	case program == "moldau" && len(args) > 2 && args[1] == "tool":
		return brokerConfigPathFromArgs(args[2:])
	case program == "kafka-run-class" && class > 0 && class+1 < len(args):
		return args[class+1], !slices.Contains(args, "-daemon")
	case program == "kafka-server-start" && len(args) > 1:
		return args[1], args[1] != "-daemon"
	case (program == "moldau" || program == brokerClass) && len(args) > 1 && args[1] == "serve":
		for i, arg := range args {
			if value, ok := strings.CutPrefix(arg, "--config="); ok {
				return value, true
			}
			if arg == "--config" && i+1 < len(args) {
				return args[i+1], true
			}
		}
		if len(args) > 2 && !strings.HasPrefix(args[2], "-") {
			return args[2], true
		}
		return "", true
	}
	return "", false
}
