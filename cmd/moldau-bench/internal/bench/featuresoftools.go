package bench

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// kcatConsume prints the topic $1 and ends. Its default limits would make it pause for a second whenever its queue is full.
const kcatConsume = `kcat -C -b $BROKER -t "$1" -qe -X fetch.wait.max.ms=5 -X queued.min.messages=9999999 -X queued.max.messages.kbytes=2000000`

const kcatToParquet = kcatConsume + ` | duckdb -c "COPY (FROM read_json('/dev/stdin', format='newline_delimited')) TO 'out' (FORMAT parquet, COMPRESSION zstd)"`

// toolFeatures are the commands, the console, and what copies records elsewhere.
func toolFeatures() []feature {
	const events, export = 500_000, `curl -sf "$CONSOLE/topics/$1/export?from=beginning&format=`
	return []feature{
		{name: "moldau produce", peer: "kcat", count: 4 * events, run: runProduceCommand},
		{name: "moldau consume", peer: "kcat", count: 4 * events, run: printing(`$MOLDAU consume "$1" -b $BROKER`, kcatConsume)},
		{name: "moldau consume --format json", peer: "kcat", count: events, run: printing(`$MOLDAU consume "$1" -b $BROKER --format json`, kcatConsume+" -J")},
		{
			name: "moldau consume --where", peer: "kcat, jq", count: events, programs: []string{"jq"},
			run: printing(`$MOLDAU consume "$1" -b $BROKER --where 'device.kind = phone'`, kcatConsume+` | jq -c 'select(.device.kind == "phone")'`),
		},
		{name: "console, JSON Lines", peer: "kcat", count: events, programs: []string{"curl"}, run: printing(export+`jsonl"`, kcatConsume+" -J")},
		{name: "console, CSV", peer: "kcat", count: events, programs: []string{"curl"}, run: printing(export+`csv"`, kcatConsume+` -f '%p,%o,%T,%k,%h,%s\n'`)},
		{
			name: "console, search", peer: "kcat, grep", count: 4 * events, programs: []string{"curl"},
			run: printing(`curl -sf "$CONSOLE/topics/$1?from=beginning&value=id%22:1,"`, kcatConsume+` | grep -F 'id":1,'`),
		},
		{
			name: "moldau export", peer: "kcat, DuckDB", count: events, programs: []string{"duckdb"},
			run: writingParquet(`$MOLDAU export "$1" -b $BROKER --registry $REGISTRY --to out`),
		},
		{
			name: "Iceberg table", peer: "kcat, DuckDB", count: events, programs: []string{"duckdb"},
			run: writingParquet(`for step in 'enable --apply' flush 'drop --apply'; do $MOLDAU tables $step "$1" -b $BROKER; done`),
		},
		{name: "mirror", peer: "kcat, kcat", count: 4 * events, run: runMirror},
		{name: "moldau apply", peer: nameApache, count: 1000, run: runApply},
		{name: "fetch from tiered storage", peer: nameApache, count: 2 * events, usesBucket: true, run: runTieredFetches},
		{name: "produce and back up", peer: "kcat, kcat", count: 2 * events, usesBucket: true, run: runBackup},
		{name: "moldau restore topic", peer: "kcat", count: 2 * events, usesBucket: true, run: runTopicRestore},
	}
}

// measureScript times Moldau's script or the peer's. Its output goes to a pipe.
func (t *featureTrial) measureScript(ours, peers string, args ...string) error {
	if t.isPeer {
		ours = peers
	}
	return t.measure(func() error {
		_, err := t.shell("{ "+ours+"; } | wc -c", args...)
		return err
	})
}

func runProduceCommand(t *featureTrial) error {
	path, err := t.bench.eventFile(t.count)
	if err != nil {
		return err
	}
	topic, err := t.createTopic(busyPartitions)
	if err != nil {
		return err
	}
	if err := t.measureScript(`$MOLDAU produce "$1" -b $BROKER -q <"$2"`, `kcat -P -b $BROKER -t "$1" -l "$2"`, topic, path); err != nil {
		return err
	}
	return t.awaitRecords(t.count, topic)
}

// printing compares two scripts that read the events in the topic $1.
func printing(ours, peers string) func(*featureTrial) error {
	return func(t *featureTrial) error {
		topic, err := t.fixture("events", busyPartitions, func(topic string) error { return t.produceEvents(topic, t.count, "") })
		if err != nil {
			return err
		}
		return t.measureScript(ours, peers, topic)
	}
}

// writingParquet compares a script that reads the events as Avro with DuckDB, which gets them as JSON.
func writingParquet(ours string) func(*featureTrial) error {
	return func(t *featureTrial) error {
		if _, err := t.shell("rm -rf out"); err != nil || t.isPeer {
			return errors.Join(err, printing("", kcatToParquet)(t))
		}
		topic, err := t.fixture("Avro", busyPartitions, func(topic string) error {
			path, err := t.bench.eventFile(t.count)
			if err == nil {
				_, err = t.shell(`echo "$3" >event.avsc; $MOLDAU schemas register "$1-value" event.avsc --registry $REGISTRY
					$MOLDAU produce "$1" -b $BROKER --registry $REGISTRY --value-subject "$1-value" -q <"$2"`, topic, path, eventSchema)
			}
			return err
		})
		if err != nil {
			return err
		}
		return t.measureScript(ours, "", topic)
	}
}

// runMirror copies a topic from Apache Kafka, whose CPU time does not count.
func runMirror(t *featureTrial) error {
	source := t.on(t.bench.nodes.apache)
	defer source.deleteTopics(0)
	topic, err := source.createTopic(busyPartitions)
	if err = errors.Join(err, source.produceEvents(topic, t.count, "")); err != nil {
		return err
	}
	script := `$MOLDAU mirror start apache --topics "$1" --apply -b $BROKER`
	if t.isPeer {
		script, err = `(BROKER=$APACHE; `+kcatConsume+`) | kcat -P -b $BROKER -t "$1"`, t.createTopics([]string{topic}, busyPartitions)
	} else {
		t.topics = append(t.topics, topic)
	}
	if err != nil {
		return err
	}
	return t.measure(func() error {
		if _, err := t.shell(script, topic); err != nil {
			return err
		}
		return t.awaitRecords(t.count, topic)
	})
}

// runApply creates topics from a file, and applies that file again. The command is the same for both brokers.
func runApply(t *featureTrial) error {
	const script = `$MOLDAU apply -f topics.yaml -b $BROKER --timeout 5m; $MOLDAU apply -f topics.yaml -b $BROKER --timeout 5m`
	prefix := newName()
	t.topics = append(t.topics, numberedNames(prefix, t.count)...)
	if _, err := t.shell(`{ echo topics:; seq -f "  - {name: $1-%.0f, partitions: 2, config: {retention.ms: 1d}}" 0 "$2"; } >topics.yaml`, prefix, strconv.Itoa(t.count-1)); err != nil {
		return err
	}
	return t.measureScript(script, script)
}

func runTieredFetches(t *featureTrial) error {
	const segmentBytes = 8 << 20
	topic, err := t.fixture("tiered", 1, func(topic string) error {
		if err := t.produceEvents(topic, t.count, ""); err != nil {
			return err
		}
		return t.await("the upload", func() (bool, error) {
			size, err := t.localBytes(topic)
			return err == nil && size <= segmentBytes, err
		})
	}, "remote.storage.enable=true", "local.retention.bytes=1", fmt.Sprint("segment.bytes=", segmentBytes))
	if err != nil {
		return err
	}
	return t.measureFetches(plainListener, topic, 1<<20, 0)
}

// restoreTopic previews a restore of the topic $1 as $2.
const restoreTopic = `$MOLDAU restore topic "$1" --from "file://$PWD/bucket" -b $BROKER --as "${2:-$1-restored}"`

// awaitBackup waits until a restore point has all events. Its polls do not count as a cost.
func (t *featureTrial) awaitBackup(topic string) error {
	return t.await("a restore point", func() (bool, error) {
		preview, err := t.on(t.node).shell(restoreTopic+" --format json", topic)
		return strings.Contains(strings.ReplaceAll(preview, ",", ""), fmt.Sprintf(" %d offsets", t.count)), err
	})
}

// runBackup compares the backup with a consumer that writes a file. The peer's topic is excluded from the backup.
func runBackup(t *featureTrial) error {
	topic := newName()
	if t.isPeer {
		topic = notBackedUp + topic
	}
	_, err := t.bench.eventFile(t.count)
	if err = errors.Join(err, t.createTopics([]string{topic}, 1)); err != nil {
		return err
	}
	return t.measure(func() error {
		if err := t.produceEvents(topic, t.count, ""); err != nil {
			return err
		}
		if !t.isPeer {
			return t.awaitBackup(topic)
		}
		_, err := t.shell(kcatConsume+" >out; sync out", topic)
		return err
	})
}

func runTopicRestore(t *featureTrial) error {
	topic, err := t.fixture("backed up", 1, func(topic string) error {
		return errors.Join(t.produceEvents(topic, t.count, ""), t.awaitBackup(topic))
	})
	if err != nil {
		return err
	}
	path, err := t.bench.eventFile(t.count)
	restored := notBackedUp + newName()
	if t.isPeer {
		err = errors.Join(err, t.createTopics([]string{restored}, 1))
	} else {
		t.topics = append(t.topics, restored)
	}
	if err != nil {
		return err
	}
	if err := t.measureScript(restoreTopic+" --apply", `kcat -P -b $BROKER -t "$2" -l "$3"`, topic, restored, path); err != nil {
		return err
	}
	return t.awaitRecords(t.count, restored)
}
