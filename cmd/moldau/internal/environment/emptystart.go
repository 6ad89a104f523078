package environment

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file tells a first start from one that misses its data. The data directory is empty in both, so only the mounts can.

// machine is the place where a node starts.
type machine struct {
	root        fs.FS // The whole file system.
	isContainer bool  // The node has a container of its own, so the volumes are meant for it.
	hostname    string
}

func thisMachine() machine {
	src := ConfigSources{Environ: os.Environ(), ReadFile: textfile.ReadFile}
	return machine{os.DirFS("/"), src.showsOwnContainer(os.Getppid()), os.Getenv("HOSTNAME")}
}

// showsOwnContainer reports whether this process is what a container was started for: the image is Moldau's, or the
// process is the container's first one or its child. In a development container or a CI job, other programs start
// brokers, and the data of one broker in the workspace must not keep another from starting.
func (src ConfigSources) showsOwnContainer(parentPID int) bool {
	return parseEnviron(src.Environ)[imageMark] == "true" || parentPID <= 1 && src.showsContainer()
}

// CheckEmptyStart returns an error if a node would format its directories although its data is probably elsewhere.
// It finds nothing on other systems than Linux.
func CheckEmptyStart(cfg broker.Config) error {
	return thisMachine().checkEmptyStart(absolutePaths(dataDirs(cfg)), cfg.Settings)
}

func dataDirs(cfg broker.Config) []string {
	dirs := config.SplitList(cmp.Or(cfg.Dir, cfg.Settings["log.dirs"], cfg.Settings["log.dir"]) + "," + cfg.Settings["metadata.log.dir"])
	return slices.DeleteFunc(dirs, func(dir string) bool { return dir == "" })
}

// CheckFormat is CheckEmptyStart for a command that also formats empty directories beside formatted ones.
func CheckFormat(dirs []string, settings map[string]string) error {
	return thisMachine().checkFormat(absolutePaths(dirs), settings)
}

// DefaultToolDir returns the data directory of Kafka's tools if no setting names one.
func DefaultToolDir() string {
	workDir, _ := os.Getwd() // Formatting reports a directory that it cannot find.
	return thisMachine().defaultToolDir(filepath.ToSlash(workDir))
}

func (m machine) defaultToolDir(workDir string) string {
	const kafkas = "/tmp/kafka-logs"
	switch {
	case m.isFormatted(path.Join("/", workDir, config.DefaultDataDir)):
	case m.isFormatted(kafkas):
		return kafkas
	case m.isContainer:
		mounts := m.mounts()
		if dir, _ := chooseDataDir(mounts, m.hostname); dir != imageVolume || slices.Contains(mounts, dir) {
			return dir
		}
	}
	return config.DefaultDataDir
}

func absolutePaths(dirs []string) (all []string) {
	for _, dir := range dirs {
		if abs, err := filepath.Abs(dir); err == nil { // The start reports a directory that it cannot find.
			all = append(all, abs)
		}
	}
	return all
}

func (m machine) checkEmptyStart(dirs []string, settings map[string]string) error {
	if slices.ContainsFunc(dirs, m.isFormatted) {
		return nil
	}
	return m.checkFormat(dirs, settings)
}

func (m machine) checkFormat(dirs []string, settings map[string]string) (err error) {
	mounts, empty := m.mounts(), slices.DeleteFunc(slices.Clone(dirs), m.isFormatted)
	if len(mounts) == 0 {
		return nil
	}
	for _, dir := range empty {
		err = cmp.Or(err, m.checkIsMounted(dir, mounts))
		if m.isContainer && len(empty) == len(dirs) {
			err = cmp.Or(err, m.checkVolumes(dir, mounts, settings))
		}
	}
	return err
}

func (m machine) read(name string) ([]byte, error) { return fs.ReadFile(m.root, path.Clean(name)[1:]) }

func (m machine) isFormatted(dir string) bool {
	_, err := m.read(dir + "/meta.properties")
	return err == nil
}

func (m machine) mounts() []string {
	table, _ := m.read("/proc/self/mountinfo") // Only Linux has it.
	return parseMountPoints(string(table))
}

// maxLinks is the number of symbolic links that Linux follows in one path.
const maxLinks = 40

// resolve returns an absolute path without its symbolic links, as the kernel lists mount points. Unlike filepath.EvalSymlinks,
// it follows a link whose target is missing, because the target may be on a disk that is not mounted.
func (m machine) resolve(name string) string {
	resolved, rest := "/", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		rest = rest[1:]
		target, err := fs.ReadLink(m.root, next[1:])
		if err != nil || links == maxLinks {
			resolved = next
			continue
		}
		if links++; path.IsAbs(target) {
			resolved = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return resolved
}

func isInside(dir, mount string) bool { return strings.HasPrefix(dir+"/", mount+"/") }

// checkIsMounted looks for a disk that should be mounted above dir.
func (m machine) checkIsMounted(dir string, mounts []string) error {
	table, _ := m.read("/etc/fstab") // Without it, no disk is expected.
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") || !path.IsAbs(fields[1]) {
			continue
		}
		if point := m.resolve(unescapeMountPoint(fields[1])); isInside(m.resolve(dir), point) && !slices.Contains(mounts, point) {
			return fmt.Errorf("data directory %s is empty, and /etc/fstab has a disk for %s that is not mounted. "+
				"Mount it. To start without that disk, take it out of /etc/fstab, or choose another directory", dir, point)
		}
	}
	return nil
}

// checkVolumes looks for the data of this node on the volumes of a container. Several nodes may share a volume.
func (m machine) checkVolumes(dir string, mounts []string, settings map[string]string) error {
	mounts = slices.DeleteFunc(slices.Clone(mounts), func(mount string) bool {
		return mount == "/" || slices.ContainsFunc([]string{"/proc", "/sys", "/dev"}, func(system string) bool { return isInside(mount, system) })
	})
	if usual, _ := chooseDataDir(mounts, m.hostname); dir != usual && slices.ContainsFunc(mounts, func(mount string) bool { return isInside(m.resolve(dir), mount) }) {
		return nil // The user has named a directory on a volume.
	}
	id := strings.TrimSpace(cmp.Or(settings["node.id"], settings["broker.id"]))
	for _, mount := range append(mounts, imageVolume) {
		for _, depth := range []string{"", "/*", "/*/*"} {
			files, _ := fs.Glob(m.root, mount[1:]+depth+"/meta.properties") // A name that is no pattern has no match.
			for _, file := range files {
				text, _ := m.read("/" + file) // The owner of an unreadable file is unknown.
				meta, _, _ := config.ParseProperties(file, text)
				isOwn := id == cmp.Or(meta["node.id"], meta["broker.id"], id)
				if id == "" || id == "-1" {
					isOwn = !isInside(dir, mount) || settings["zookeeper.connect"] == ""
				}
				if found := "/" + path.Dir(file); isOwn {
					return fmt.Errorf("data directory %s is empty, but a volume has Kafka data in %s. To use that data, set KAFKA_LOG_DIRS=%[2]s. "+
						"To start empty, leave that volume out, or set KAFKA_LOG_DIRS to a new directory on a volume. In a settings file, that is log.dirs", dir, found)
				}
			}
		}
	}
	return nil
}
