package mirrorspeed

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

var copyMiB = flag.Int("mirror.mib", 512, "how much BenchmarkCopy writes with each codec, after compression")

// BenchmarkCopy lets a follower, a mirror and MirrorMaker 2 copy the same writes at the same time.
func BenchmarkCopy(b *testing.B) {
	const partitions = 8
	codecs := []struct {
		name  string
		codec kgo.CompressionCodec
	}{
		{"warm-up", kgo.Lz4Compression()},
		{"none", kgo.NoCompression()},
		{"gzip", kgo.GzipCompression()},
		{"snappy", kgo.SnappyCompression()},
		{"lz4", kgo.Lz4Compression()},
		{"zstd", kgo.ZstdCompression()},
	}
	source, samples := startSite(b, 2), map[string][]byte{}
	for _, c := range codecs {
		source.createTopic(b, c.name, partitions)
		samples[c.name] = source.writeSample(b, c.name, c.codec)
	}
	source.createTopic(b, "ticks", 1)
	mirror, maker := startMirrorSite(b, 1, source.addrs), startMirrorMaker(b, source)
	mirror.startCopying(b, "[a-z0-9-]+")
	if maker != nil {
		waitUntil(b, "MirrorMaker 2", func() bool { <-time.After(time.Second); return maker.records(b, "zstd") > 0 })
	}
	for _, c := range codecs {
		b.Run(c.name, func(b *testing.B) {
			makerSeconds := func() float64 { return cpuSeconds(b, maker.process) + maker.cpuSeconds(b, 0) }
			if maker == nil {
				makerSeconds = func() float64 { return 0 }
			}
			follower, leader, java := source.cpuSeconds(b, 1), mirror.cpuSeconds(b, 0), makerSeconds()
			size := float64(source.writeCopies(b, c.name, partitions, samples[c.name], *copyMiB*mib)) / gib
			follower = source.cpuSeconds(b, 1) - follower
			records := source.records(b, c.name)
			waitUntil(b, "the mirror", func() bool { return mirror.records(b, c.name) == records })
			leader = mirror.cpuSeconds(b, 0) - leader
			waitUntil(b, "MirrorMaker 2", func() bool { return maker == nil || maker.records(b, c.name) >= records })
			report(b, map[string]float64{
				"follower-s/GiB": follower / size, "mirror-s/GiB": leader / size, "mirror/follower": leader / follower, "MM2-s/GiB": (makerSeconds() - java) / size,
			})
		})
	}
	b.Run("latency", func(b *testing.B) {
		readers, figures := map[string]*site{"source": source, "mirror": mirror}, map[string]float64{}
		if maker != nil {
			readers["MM2"] = maker.site
		}
		for name, delays := range measureDelays(b, source, readers, 15*time.Second, func() {}) {
			figures[name+"-p50-ms"], figures[name+"-p99-ms"] = delays[len(delays)/2], delays[len(delays)*99/100]
		}
		report(b, figures)
	})
}

// measureDelays writes to the topic ticks every 5 ms, and calls halfway once. It returns for each reader the sorted times from
// the start of a write to its arrival, in milliseconds.
func measureDelays(b *testing.B, source *site, readers map[string]*site, duration time.Duration, halfway func()) map[string][]float64 {
	const interval, warmUp = 5 * time.Millisecond, 3 * time.Second
	ctx, cancel := context.WithTimeout(b.Context(), duration+2*time.Minute)
	defer cancel()
	began, ticks, producer := time.Now(), int((warmUp+duration)/interval), source.connect(b)
	var running sync.WaitGroup
	var failure integration.FirstError
	all := map[string][]float64{}
	for name, s := range readers {
		cl, delays := s.connect(b, kgo.ConsumeTopics("ticks")), make([]float64, ticks)
		all[name] = delays[warmUp/interval:]
		running.Go(func() {
			for n := 0; n < ticks && ctx.Err() == nil; {
				for r := range cl.PollFetches(ctx).RecordsAll() {
					delays[min(n, ticks-1)] = (time.Since(began) - time.Duration(binary.BigEndian.Uint64(r.Value))).Seconds() * 1000
					n++
				}
			}
		})
	}
	for i := range ticks {
		if <-time.After(time.Until(began.Add(time.Duration(i) * interval))); i == ticks/2 {
			halfway()
		}
		producer.Produce(ctx, &kgo.Record{Topic: "ticks", Value: binary.BigEndian.AppendUint64(nil, uint64(time.Since(began)))}, func(_ *kgo.Record, err error) { failure.Add(err) })
	}
	running.Wait()
	failure.Add(ctx.Err())
	must(b, failure.Err())
	for _, delays := range all {
		slices.Sort(delays)
	}
	return all
}

// BenchmarkFailover kills a leader in clusters of three nodes, and reports the longest delay of a record.
func BenchmarkFailover(b *testing.B) {
	for _, killed := range []string{"source", "mirror"} {
		b.Run(killed, func(b *testing.B) {
			source := startSite(b, 3, "min.insync.replicas=2")
			source.createTopic(b, "ticks", 1)
			sites := map[string]*site{"source": source, "mirror": startMirrorSite(b, 3, source.addrs, "min.insync.replicas=2")}
			sites["mirror"].startCopying(b, "ticks")
			topics, err := sites[killed].admin.ListTopics(b.Context(), "ticks")
			must(b, err)
			delays := measureDelays(b, source, map[string]*site{"mirror": sites["mirror"]}, 6*time.Second, func() {
				sites[killed].nodes[topics["ticks"].Partitions[0].Leader-1].Kill(b)
			})
			report(b, map[string]float64{"longest-ms": slices.Max(delays["mirror"])})
		})
	}
}

// BenchmarkLongLink copies a backlog. It measures from the first tenth of the records to the ninth.
func BenchmarkLongLink(b *testing.B) {
	near, far := integration.FindFreeAddr(b), integration.FindFreeAddr(b)
	source := startSite(b, 1, "listeners=$LISTENER,$CONTROLLER,FAR://"+far, "advertised.listeners=$LISTENER,FAR://"+near,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,FAR:PLAINTEXT")
	serveLongLink(b, near, far)
	for _, partitions := range []int32{1, 4, 16} {
		b.Run(fmt.Sprint(partitions, "-partitions"), func(b *testing.B) {
			topic, mirror := fmt.Sprint("backlog-", partitions), startMirrorSite(b, 1, near)
			source.createTopic(b, topic, partitions)
			size := source.writeCopies(b, topic, partitions, source.writeSample(b, topic, kgo.NoCompression()), int(min(partitions, 8))*128*mib)
			all := source.records(b, topic)
			_, err := mirror.mirror(b, "start old --apply --topics "+topic)
			must(b, err)
			var first, last int64
			waitUntil(b, "the first records", func() bool { first = mirror.records(b, topic); return first > all/10 })
			began := time.Now()
			waitUntil(b, "the last records", func() bool { last = mirror.records(b, topic); return last > all*9/10 })
			report(b, map[string]float64{"MiB/s": float64(size) / mib * float64(last-first) / float64(all) / time.Since(began).Seconds()})
		})
	}
}

// BenchmarkManyPartitions measures an idle mirror of 10,000 partitions, and the promotion of one of 1,000.
func BenchmarkManyPartitions(b *testing.B) {
	source := startSite(b, 1)
	for i := range 100 {
		source.createTopic(b, fmt.Sprintf("idle-%02d", i), 100)
	}
	b.Run("promotion", func(b *testing.B) {
		mirror := startMirrorSite(b, 1, source.addrs)
		mirror.startCopying(b, "idle-0.")
		began, before := time.Now(), mirror.cpuSeconds(b, 0)
		_, err := mirror.mirror(b, "promote old --apply")
		must(b, err)
		report(b, map[string]float64{"s": time.Since(began).Seconds(), "CPU-s": mirror.cpuSeconds(b, 0) - before})
	})
	b.Run("idle", func(b *testing.B) {
		mirror := startMirrorSite(b, 1, source.addrs)
		percent := func(s *site, before float64, began time.Time) float64 {
			return 100 * (s.cpuSeconds(b, 0) - before) / time.Since(began).Seconds()
		}
		began, there := time.Now(), source.cpuSeconds(b, 0)
		<-time.After(10 * time.Second)
		figures := map[string]float64{"source-alone-%": percent(source, there, began)}
		mirror.startCopying(b, "idle-..")
		<-time.After(10 * time.Second)
		began, there, here := time.Now(), source.cpuSeconds(b, 0), mirror.cpuSeconds(b, 0)
		<-time.After(time.Minute) // The coordinator reads the settings once in this time.
		figures["mirror-%"], figures["source-%"] = percent(mirror, here, began), percent(source, there, began)
		report(b, figures)
	})
}
