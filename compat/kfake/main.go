// Command kfake runs franz-go's fake broker as a process, for comparisons with real brokers.
//
//	kfake PORT [DATA_DIR [sync]]
//
// It listens on 127.0.0.1:PORT until SIGTERM or SIGINT. Without DATA_DIR it keeps records only in memory. With "sync" it syncs each write. It sets
// the options that bring kfake closer to the defaults of Apache Kafka.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "kfake:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 || len(args) > 2 && !slices.Equal(args[2:], []string{"sync"}) {
		return fmt.Errorf("want the arguments PORT [DATA_DIR [sync]], got %q", args)
	}
	port, err := strconv.ParseUint(args[0], 10, 16)
	if err != nil {
		return fmt.Errorf("the port: %w", err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	options := []kfake.Opt{
		kfake.NumBrokers(1), kfake.Ports(int(port)),
		kfake.AllowAutoTopicCreation(), kfake.DefaultNumPartitions(1), kfake.GroupMaxSessionTimeout(30 * time.Minute),
		kfake.BrokerConfigs(map[string]string{"log.cleaner.backoff.ms": "1000"}), // As in compat/suite.properties.
	}
	if len(args) >= 2 {
		options = append(options, kfake.DataDir(args[1]))
	}
	if len(args) == 3 {
		options = append(options, kfake.SyncWrites())
	}
	cluster, err := kfake.NewCluster(options...)
	if err != nil {
		return err
	}
	defer cluster.Close()
	<-stop
	return nil
}
