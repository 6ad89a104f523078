package environment

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/listen"
	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Paths where the Apache and Bitnami container images expect a mounted server.properties.
const (
	apacheFile  = "/mnt/shared/config/server.properties"
	bitnamiFile = "/bitnami/kafka/config/server.properties"
	// chartFile is where Bitnami's chart mounts it. In our image, it is also the file of --write-config.
	chartFile = "/opt/bitnami/kafka/config/server.properties"
)

// WrittenMark is the first line of a settings file that only shows the settings of a node. Such a file is no input.
const WrittenMark = "# The broker replaces this file with its settings when it starts.\n"

// imageVolume is the data volume of Moldau's own image, and of those of Apache and Confluent.
const imageVolume = "/var/lib/kafka/data"

// volumes maps the usual data volume mount points of Kafka container images to the data
// directory to use for each.
var volumes = []struct{ mount, dir string }{
	{"/bitnami/kafka/data", "/bitnami/kafka/data"},
	{"/bitnami/kafka", "/bitnami/kafka/data"},
	{"/bitnami", "/bitnami/kafka/data"},
	{"/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"},
	{"/tmp/kafka-logs", "/tmp/kafka-logs"},
	{imageVolume, imageVolume},
}

var (
	// containerID matches the host name of a container that was given none.
	containerID = pattern.CompileOnUse(`^[0-9a-f]{12}$`)
	// anonymousVolume matches the folder in which an engine keeps a volume that has no name.
	anonymousVolume = pattern.CompileOnUse(`/volumes/[0-9a-f]{64}(/_data)?$`)
)

// chooseDataDir chooses the data directory for a container whose settings specify none. It prefers a
// directory on a volume that the user has mounted, and warns if the next container would not find the data there.
func chooseDataDir(mounts []string, hostname string) (dir string, warnings []string) {
	for _, v := range volumes {
		if slices.Contains(mounts, v.mount) {
			return v.dir, nil
		}
	}
	// Scaled services of wurstmeister's image share one volume, so each host name has its own directory.
	if own := "/kafka/kafka-logs-" + hostname; slices.Contains(mounts, "/kafka") || slices.Contains(mounts, own) {
		if containerID().MatchString(hostname) {
			warnings = []string{"the data directory " + own + " is named after this container, so a new container starts without the data; " +
				"set a host name, or KAFKA_LOG_DIRS=/kafka/kafka-logs"}
		}
		return own, warnings
	}
	if parent := "/var/lib/kafka"; slices.Contains(mounts, parent) {
		warnings = []string{"the volume at " + parent + " gets no data, because the image has its own volume at " + imageVolume +
			"; mount yours there to keep the data when the container is removed"}
	}
	return imageVolume, warnings
}

// ReadContainerConfig reads the environment variables, mounts and settings file of the current
// container. If base is not empty, it is the path of a settings file to read instead of the
// mounted file.
func ReadContainerConfig(base string) (ConfigSources, error) {
	src := ConfigSources{Environ: os.Environ(), ReadFile: textfile.ReadFile, Resolve: listen.Resolve}
	src.OutsideContainer = !src.showsContainer()
	// Only Linux has /proc/self/mountinfo. On other systems Mounts stays empty, and the
	// default data directory is used.
	if text, err := os.ReadFile("/proc/self/mountinfo"); err == nil {
		src.Mounts = parseMountPoints(string(text))
	}
	if base != "" {
		var err error
		src.File, src.FileWarnings, err = ReadPropertiesFile(base)
		return src, err
	}
	err := src.readMountedFile()
	return src, err
}

// imageMark is the variable that Moldau's image sets to true.
const imageMark = "MOLDAU_IN_CONTAINER"

// showsContainer looks for the marks of Moldau's image, Kubernetes, systemd's convention, ECS, Docker and Podman.
func (src ConfigSources) showsContainer() bool {
	env := parseEnviron(src.Environ)
	return env[imageMark] == "true" || env["KUBERNETES_SERVICE_HOST"]+env["container"]+env["ECS_CONTAINER_METADATA_URI_V4"] != "" ||
		slices.ContainsFunc([]string{"/.dockerenv", "/run/.containerenv"}, func(path string) bool {
			_, err := src.ReadFile(path)
			return !errors.Is(err, fs.ErrNotExist)
		})
}

// readMountedFile reads the first settings file that it finds.
func (src *ConfigSources) readMountedFile() error {
	for _, path := range []string{bitnamiFile, apacheFile, chartFile} {
		text, err := src.ReadFile(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && path == chartFile && (len(text) == 0 || bytes.HasPrefix(text, []byte(WrittenMark))):
			continue
		case err != nil:
			return fmt.Errorf("cannot read the settings file: %w", err)
		}
		src.FilePath, src.FileAlone = path, path != apacheFile
		src.File, src.FileWarnings, err = config.ParseProperties(path, text)
		return err
	}
	return nil
}

// ContainerSetting returns a setting of the node in whose container the program runs. It returns "" outside of Moldau's image.
func ContainerSetting(name string) (string, error) {
	if os.Getenv("MOLDAU_IN_CONTAINER") != "true" {
		return "", nil
	}
	src, err := ReadContainerConfig("")
	if err != nil {
		return "", err
	}
	start, err := BuildStartupConfig(src)
	if err != nil {
		return "", err
	}
	settings, err := config.ResolveProviderReferences(start.Settings)
	return settings[name], err
}

// OwnPlaintextAddress returns the address of a PLAINTEXT listener of the broker whose variables this process has, as it
// does under `docker exec`. It returns "" if they are not those of a broker with ZooKeeper, or if there is no such listener.
func OwnPlaintextAddress() string {
	src, readErr := ReadContainerConfig("")
	start, err := BuildStartupConfig(src)
	if readErr != nil || err != nil || start.Settings["zookeeper.connect"] == "" {
		return ""
	}
	plaintext := listenerNamesForProtocols(start.Settings, "PLAINTEXT")
	for _, l := range config.SplitList(start.Settings["listeners"]) {
		if name, address, _ := strings.Cut(l, "://"); slices.Contains(plaintext, strings.ToUpper(name)) {
			host, port, _ := net.SplitHostPort(address)
			if host == "" || net.ParseIP(host).IsUnspecified() {
				host = "localhost"
			}
			return net.JoinHostPort(host, port)
		}
	}
	return ""
}

// ReadPropertiesFile reads the settings of a server.properties. A node that starts with them logs the warnings.
func ReadPropertiesFile(path string) (settings map[string]string, warnings []string, err error) {
	text, err := textfile.ReadFile(path)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read the settings file: %w", err)
	}
	return config.ParseProperties(path, text)
}

// parseMountPoints extracts the mount points from the text of /proc/self/mountinfo. The mount point is
// the fifth field of each line. It leaves out the
// anonymous volume at imageVolume, because the user has not mounted it.
func parseMountPoints(text string) []string {
	var out []string
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 4 && (fields[4] != imageVolume || !anonymousVolume().MatchString(fields[3])) {
			out = append(out, unescapeMountPoint(fields[4]))
		}
	}
	return out
}

// unescapeMountPoint decodes the octal escapes with which the tables of mounts write white space.
func unescapeMountPoint(text string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(text)
}
