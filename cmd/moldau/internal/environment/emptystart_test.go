package environment

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/moldau-broker/moldau/broker"
)

func TestCheckEmptyStart(t *testing.T) {
	const fstab = "# /dev/sdc /data ext4\n/dev/sda / ext4\n/dev/sdb /mnt/big\\040disk/ xfs nofail\n/swap none swap\n/dev/sdd /srv/link xfs\n"
	const wurstmeister = "/kafka/kafka-logs-0123456789ab"
	for name, tc := range map[string]struct {
		isContainer           bool
		dir, mount, data, set string
		want                  string
	}{
		"a disk that is not mounted":            {dir: "/mnt/big disk/kafka", want: "a disk for /mnt/big disk that is not mounted"},
		"a link to that disk":                   {dir: "/var/link/kafka", want: "a disk for /mnt/big disk that is not mounted"},
		"a link to a directory on it":           {dir: "/var/dangling", want: "a disk for /mnt/big disk that is not mounted"},
		"a link in fstab":                       {dir: "/srv/real/kafka", want: "a disk for /srv/real that is not mounted"},
		"a link in fstab to a mounted disk":     {dir: "/srv/link/kafka", mount: "/srv/real"},
		"a link to itself":                      {dir: "/var/loop/kafka"},
		"a container with an fstab":             {true, "/mnt/big disk/kafka", "", "", "", "that is not mounted"},
		"a link to a new directory on a volume": {true, "/var/link/new", `/mnt/big\040disk`, "/mnt/big disk/old", "node.id=1", ""},
		"a new disk":                            {dir: "/mnt/big disk/kafka", mount: `/mnt/big\040disk`},
		"data below the mount point":            {dir: "/mnt/big disk/kafka", data: "/mnt/big disk/kafka"},
		"a directory on no such disk":           {dir: "/data/kafka"},
		"a volume at an unknown path":           {true, imageVolume, "/data", "/data/kafka", "", "KAFKA_LOG_DIRS=/data/kafka."},
		"an empty volume there":                 {true, imageVolume, "/data", "", "", ""},
		"a setting that misses the volume":      {true, "/tmp/logs", imageVolume, imageVolume, "node.id=1", "KAFKA_LOG_DIRS=" + imageVolume + "."},
		"a setting for a new directory":         {true, "/data/new", "/data", "/data/old", "node.id=1", ""},
		"the data of another node":              {true, wurstmeister, "/kafka", "/kafka/kafka-logs-a", "broker.id=2", ""},
		"that of an earlier container":          {true, wurstmeister, "/kafka", "/kafka/kafka-logs-a", "broker.id=1", "/kafka/kafka-logs-a."},
		"a scaled service":                      {true, wurstmeister, "/kafka", "/kafka/kafka-logs-a", "zookeeper.connect=zk", ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := fstest.MapFS{
				"proc/self/mountinfo": {Data: fmt.Appendf(nil, "1 1 0:1 / / rw\n2 1 0:2 / %s\n", tc.mount)},
				"etc/fstab":           {Data: []byte(fstab)}, "mnt/big disk/note": {}, "data/note": {},
			}
			for name, target := range map[string]string{
				"var/link": "../mnt/big disk", "var/dangling": "/var/link/kafka", "var/loop": "/var/loop", "srv/link": "/srv/real",
			} {
				root[name] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(target)}
			}
			if tc.data != "" {
				root[tc.data[1:]+"/meta.properties"] = &fstest.MapFile{Data: []byte("node.id=1\n")}
			}
			setting, value, _ := strings.Cut(tc.set, "=")
			err := machine{root, tc.isContainer, "0123456789ab"}.checkEmptyStart([]string{tc.dir}, map[string]string{setting: value})
			if (err != nil) != (tc.want != "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

// An empty name would stand for the working directory, which is on no volume.
func TestOnlyNamedDirectoriesAreChecked(t *testing.T) {
	for _, tc := range []struct {
		cfg  broker.Config
		want []string
	}{
		{broker.Config{Dir: "/a"}, []string{"/a"}},
		{broker.Config{Settings: map[string]string{"log.dirs": "/a, /b,"}}, []string{"/a", "/b"}},
		{broker.Config{Settings: map[string]string{"log.dir": "/a", "metadata.log.dir": "/m"}}, []string{"/a", "/m"}},
	} {
		if got := dataDirs(tc.cfg); !slices.Equal(got, tc.want) {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}

func TestVolumesCountOnlyInTheNodesOwnContainer(t *testing.T) {
	for name, tc := range map[string]struct {
		variable  string
		parentPID int
		want      bool
	}{
		"a script in Moldau's image":        {"MOLDAU_IN_CONTAINER=true", 7, true},
		"the command of another image":      {"container=podman", 0, true},
		"the entry point of another image":  {"container=podman", 1, true},
		"a test in a development container": {"container=podman", 7, false},
		"a service of a machine":            {"", 1, false},
	} {
		if got := fakeContainer(tc.variable).showsOwnContainer(tc.parentPID); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestFormatChecksEachEmptyDirectory(t *testing.T) {
	m := machine{root: fstest.MapFS{
		"proc/self/mountinfo": {Data: []byte("1 1 0:1 / / rw\n")}, "etc/fstab": {Data: []byte("/dev/sdb /b xfs\n")}, "a/meta.properties": {},
	}}
	dirs := []string{"/a", "/b/kafka"}
	if start, format := m.checkEmptyStart(dirs, nil), m.checkFormat(dirs, nil); start != nil || format == nil {
		t.Errorf("a start gets %v, and formatting gets %v", start, format)
	}
}

func TestDefaultToolDir(t *testing.T) {
	for name, tc := range map[string]struct {
		formatted    []string
		volume, want string
	}{
		"a new cluster":               {nil, "", "moldau-data"},
		"data at Kafka's default":     {[]string{"tmp/kafka-logs"}, "", "/tmp/kafka-logs"},
		"data at both defaults":       {[]string{"tmp/kafka-logs", "home/moldau-data"}, "", "moldau-data"},
		"a volume at Kafka's default": {nil, "/tmp/kafka-logs", "/tmp/kafka-logs"},
		"the volume of the image":     {nil, imageVolume, imageVolume},
		"a volume for something else": {nil, "/src", "moldau-data"},
	} {
		root := fstest.MapFS{"proc/self/mountinfo": {Data: fmt.Appendf(nil, "2 1 0:2 / %s rw\n", tc.volume)}}
		for _, dir := range tc.formatted {
			root[dir+"/meta.properties"] = &fstest.MapFile{}
		}
		if got := (machine{root: root, isContainer: tc.volume != ""}).defaultToolDir("/home"); got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}
