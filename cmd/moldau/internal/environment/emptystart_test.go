package environment

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestCheckEmptyStart(t *testing.T) {
	const fstab = "# /dev/sdc /data ext4\n/dev/sda / ext4\n/dev/sdb /mnt/big\\040disk/ xfs nofail\n/swap none swap\n"
	const wurstmeister = "/kafka/kafka-logs-0123456789ab"
	for name, tc := range map[string]struct {
		isContainer           bool
		dir, mount, data, set string
		want                  string
	}{
		"a disk that is not mounted":       {dir: "/mnt/big disk/kafka", want: "a disk for /mnt/big disk that is not mounted"},
		"a new disk":                       {dir: "/mnt/big disk/kafka", mount: `/mnt/big\040disk`},
		"data below the mount point":       {dir: "/mnt/big disk/kafka", data: "/mnt/big disk/kafka"},
		"a directory on no such disk":      {dir: "/data/kafka"},
		"a volume at an unknown path":      {true, imageVolume, "/data", "/data/kafka", "", "KAFKA_LOG_DIRS=/data/kafka."},
		"an empty volume there":            {true, imageVolume, "/data", "", "", ""},
		"a setting that misses the volume": {true, "/tmp/logs", imageVolume, imageVolume, "node.id=1", "KAFKA_LOG_DIRS=" + imageVolume + "."},
		"a setting for a new directory":    {true, "/data/new", "/data", "/data/old", "node.id=1", ""},
		"the data of another node":         {true, wurstmeister, "/kafka", "/kafka/kafka-logs-a", "broker.id=2", ""},
		"that of an earlier container":     {true, wurstmeister, "/kafka", "/kafka/kafka-logs-a", "broker.id=1", "/kafka/kafka-logs-a."},
		"a scaled service":                 {true, wurstmeister, "/kafka", "/kafka/kafka-logs-a", "zookeeper.connect=zk", ""},
	} {
		t.Run(name, func(t *testing.T) {
			root := fstest.MapFS{
				"proc/self/mountinfo": {Data: fmt.Appendf(nil, "1 1 0:1 / / rw\n2 1 0:2 / %s\n", tc.mount)},
				"etc/fstab":           {Data: []byte(fstab)}, "mnt/big disk/note": {}, "data/note": {},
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
