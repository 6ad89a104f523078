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
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file tells a first start from one that misses its data. The data directory is empty in both, so only the mounts can.

// machine is the place where a node starts.
type machine struct {
	root        fs.FS // The whole file system.
	isContainer bool
	hostname    string
}

// CheckEmptyStart returns an error if a node would format its directories although its data is probably elsewhere.
// It finds nothing on other systems than Linux.
func CheckEmptyStart(cfg broker.Config) error {
	dirs := config.SplitList(cmp.Or(cfg.Dir, cfg.Settings["log.dirs"], cfg.Settings["log.dir"]))
	for i, dir := range dirs {
		dirs[i], _ = filepath.Abs(dir) // The start reports a directory that it cannot find.
	}
	return machine{os.DirFS("/"), os.Getenv("MOLDAU_IN_CONTAINER") == "true", os.Getenv("HOSTNAME")}.checkEmptyStart(dirs, cfg.Settings)
}

func (m machine) checkEmptyStart(dirs []string, settings map[string]string) error {
	table, err := m.read("/proc/self/mountinfo")
	if err != nil || slices.ContainsFunc(dirs, func(dir string) bool { _, err := m.read(dir + "/meta.properties"); return err == nil }) {
		return nil
	}
	mounts := parseMountPoints(string(table))
	for _, dir := range dirs {
		if m.isContainer {
			err = cmp.Or(err, m.checkVolumes(dir, mounts, settings))
		} else {
			err = cmp.Or(err, m.checkIsMounted(dir, mounts))
		}
	}
	return err
}

func (m machine) read(name string) ([]byte, error) { return fs.ReadFile(m.root, path.Clean(name)[1:]) }

func isInside(dir, mount string) bool { return strings.HasPrefix(dir+"/", mount+"/") }

// checkIsMounted looks for a disk that should be mounted above dir.
func (m machine) checkIsMounted(dir string, mounts []string) error {
	table, _ := m.read("/etc/fstab") // Without it, no disk is expected.
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		point := path.Clean(unescapeMountPoint(fields[1]))
		// The kernel lists the target of a link, and not its name.
		if info, err := fs.Lstat(m.root, strings.TrimPrefix(point, "/")); err == nil && info.IsDir() && isInside(dir, point) && !slices.Contains(mounts, point) {
			return fmt.Errorf("data directory %s is empty, and /etc/fstab has a disk for %s that is not mounted. "+
				"Mount it. To start without that disk, take it out of /etc/fstab, or choose another directory", dir, point)
		}
	}
	return nil
}

// checkVolumes looks for the data of this node on the volumes of a container. Several nodes may share a volume.
func (m machine) checkVolumes(dir string, mounts []string, settings map[string]string) error {
	mounts = slices.DeleteFunc(mounts, func(mount string) bool {
		return mount == "/" || slices.ContainsFunc([]string{"/proc", "/sys", "/dev"}, func(system string) bool { return isInside(mount, system) })
	})
	if usual, _ := chooseDataDir(mounts, m.hostname); dir != usual && slices.ContainsFunc(mounts, func(mount string) bool { return isInside(dir, mount) }) {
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
						"To start empty, remove the volume, or set KAFKA_LOG_DIRS to a new directory on a volume", dir, found)
				}
			}
		}
	}
	return nil
}
