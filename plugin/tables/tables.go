// Package tables is the service that keeps an Apache Iceberg table for each topic with the setting moldau.table.
// docs/guide/tables.md describes it for users, and docs/internals/adr/0036-tables.md says why it is built as it is.
//
// No single broker owns a table. Each broker reads the partitions that it leads, and commits by a conditional append to
// the topic __moldau_tables (journal.go). Package keeper does that work, and this package decides when (schedule.go).
// catalog.go serves Iceberg's REST catalog, and commands.go answers the requests of `moldau tables`.
package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/parallel"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/rows/scratch"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// maxAppends and maxUpkeeps limit the concurrent append and maintenance jobs. If a request to the object store takes 50 ms, they
	// serve about 2,000 busy tables a minute. An append may hold one temporary file of Rules.FileBytes, and a maintenance job two.
	maxAppends, maxUpkeeps = 16, 8
	// maxPolls limits how many tables have their lag measured at once, because each measurement holds a record batch in memory.
	maxPolls = 2
	// maxCommands bounds the requests of `moldau tables` that are served at once.
	maxCommands = 64

	// groupsPerThread is how many Parquet row groups must fit into the memory of one thread that converts rows. An append
	// holds one group, its encoded form and the garbage of both. A merge holds two groups.
	groupsPerThread = 8
	maxGroupBytes   = 32 << 20
	// minThreadBytes is the least memory for a thread that converts rows. It leaves room for a fetch response and for zstd.
	minThreadBytes = 16 << 20
)

// service runs the tables plug-in on one broker. It is safe for concurrent use.
type service struct {
	node    host.Node
	log     *slog.Logger
	keeper  *keeper.Keeper
	store   *watchedStore
	journal *headJournal
	schemas *schemaSource
	metrics *metrics
	rules   plan.Rules

	isDrill      bool                                              // The cluster is a restore drill, and must not write to any store.
	authenticate func(*http.Request) (principal string, err error) // Authenticates requests to the catalog.

	// life is the context of all background work. Stop cancels it.
	life    context.Context
	end     context.CancelFunc
	running sync.WaitGroup
	wake    chan struct{}

	appends, upkeeps, polls, threads semaphore
	// behindAppends and behindThreads limit how many jobs of lagging tables may wait for the semaphores appends and threads. Without
	// them, all lagging tables could queue there ahead of a table that is up to date.
	behindAppends, behindThreads semaphore
	commands, previews, loads    *slots.Pool

	mu struct {
		sync.Mutex

		metadataOffset int64
		// feeds has the append state of each topic whose table is turned on, by topic name.
		feeds map[string]*feed
		// chores has the state of the maintenance jobs, by table id.
		chores map[string]*job
		// republished has, by table id, the value of s.foreignHints when this broker last scheduled a rewrite of the table's
		// version-hint.text. If s.foreignHints is higher, another cluster may have overwritten that file since, so it is written again.
		republished map[string]int32
		// ended has the append states that were removed from feeds, but whose last job still runs or has not written version-hint.text.
		ended []*feed
	}
	// generation caches whether a cluster restored from the backup has replaced this one. One job asks the backup store, while
	// the other jobs wait for the lock.
	generation struct {
		sync.Mutex

		checkedAt time.Time
		err       error
	}
	clones cloneWatch
	// storeClock is the newest reading of the object store's clock, or nil. watchForClone takes one in each round.
	storeClock atomic.Pointer[storeReading]

	// inContactAt is when this broker was last known to be in contact with the controller. watchContact sets it.
	inContactAt atomic.Pointer[time.Time]
	// oldestRestorePoint is the oldest state that the backup can restore. It is nil until the backup store has answered. It points
	// to zero if the store has no restore point, and this cluster's backup is off.
	oldestRestorePoint atomic.Pointer[plan.RestorePoint]
	// undone is the generation number of the newest restored cluster whose restore an operator has undone, or 0.
	undone atomic.Int32
	// foreignHints rises whenever a restored, replaced or copied cluster may have overwritten version-hint.text or deleted files of tables.
	foreignHints atomic.Int32
}

// Plugin returns the plug-in for Iceberg tables. The setting moldau.tables.url turns it on. It needs the plug-in for the
// schema registry too, unless moldau.tables.registry names an external registry.
func Plugin() broker.Plugin { return PluginWithRules(plan.DefaultRules()) }

// PluginWithRules is like Plugin, but takes other thresholds for merging and deleting files. It is for the tests of this
// module. All brokers of a cluster should have the same rules.
func PluginWithRules(rules plan.Rules) broker.Plugin {
	return host.Plugin{Name: "tables", NewService: func(node host.Node) (host.Service, error) {
		if node.Settings(config.TablesURL) == "" {
			return nil, nil
		}
		s := &service{node: node, log: node.Logger, rules: rules}
		_, _, err := s.openStore()
		return s, err
	}}
}

func (s *service) openStore() (_ objectstore.Store, place string, _ error) {
	store, place, err := s.node.OpenStore(s.node.Settings(config.TablesURL))
	if err != nil {
		return nil, "", fmt.Errorf("setting %s: %w", config.TablesURL, err)
	}
	return store, place, nil
}

// Start implements host.Service.
func (s *service) Start() error {
	// Open the store again, although NewService has done so. OpenStore rejects a store whose directory contains the broker's
	// data directory, and that directory may not have existed when NewService ran.
	store, place, err := s.openStore()
	if err != nil {
		return err
	}
	node, metadata := s.node, s.node.Metadata()
	memory := node.Settings.Int(config.TablesMemoryBytes)
	threads := max(min(int64(runtime.GOMAXPROCS(0)/4), memory/minThreadBytes), 1)
	s.isDrill, s.wake = metadata.IsTestRestore(), make(chan struct{}, 1)
	s.appends, s.upkeeps, s.polls = newSemaphore(maxAppends), newSemaphore(maxUpkeeps), newSemaphore(maxPolls)
	s.threads, s.behindAppends, s.behindThreads = newSemaphore(threads), newSemaphore(maxAppends*3/4), newSemaphore(threads)
	s.commands, s.previews, s.loads = slots.NewPool(maxCommands), slots.NewPool(2), slots.NewPool(maxLoads)
	if s.schemas, err = newSchemaSource(node, int(memory/16)); err != nil {
		return err
	}
	s.life, s.end = context.WithCancel(context.Background())
	s.mu.metadataOffset, s.mu.chores, s.mu.republished = -1, map[string]*job{}, map[string]int32{}
	s.journal = newHeadJournal(s.life, node)
	s.store = &watchedStore{store: store, place: place}
	s.keeper = &keeper.Keeper{
		Store: s.store, Place: place, Generation: metadata.Generation(), Backup: node.Backup().ID(), Journal: s.journal, Log: keeper.KafkaLog{Kafka: node.Request},
		FetchSchema: s.schemas.fetch, MayDelete: s.mayDelete, MayPublish: s.checkGeneration, Confirm: s.confirm,
		Rules: s.rules, GroupBytes: int(min(memory/threads/groupsPerThread, maxGroupBytes)), Work: s.threads.run, Idle: s.threads.without,
		AtOnce:  func(keys []string, do func(string) error) error { return cmp.Or(parallel.Map(keys, len(keys), do)...) },
		NewFile: func() (scratch.Disk, error) { return node.NewTemporaryFile() },
		Now:     time.Now, ClockLeadMillis: s.clockLeadMillis, Sleep: retry.Sleep, Random: rand.Uint64,
	}
	if strings.ContainsAny(place, "#?") {
		s.log.Warn("PyIceberg cannot read tables whose path has # or ?; change moldau.tables.url before the first table", slog.String("place", place))
	}
	s.metrics = newMetrics(s)
	if err := s.listen(); err != nil {
		s.end()
		return err
	}
	s.journal.follower.Start()
	s.running.Go(s.schedule)
	if !s.isDrill {
		s.running.Go(s.watchForClone)
		node.HoldCompaction(s.firstUnread)
	}
	if s.keeper.Backup != "" {
		s.running.Go(s.watchBackup)
	}
	return nil
}

// Stop implements host.Service. It does not commit pending rows, because each partition's next leader reads their records again.
func (s *service) Stop() {
	s.end()
	s.running.Wait()
	s.journal.follower.Wait()
	s.schemas.client.Close()
	objectstore.CloseIdle(s.store.store)
}

// generationLifetime is how long checkGeneration caches its result. So a cluster may write version-hint.text for that long
// after a restore has replaced it. Deletions do not use the cache.
const generationLifetime = time.Minute

const generationTimeout = 5 * time.Second

var errDrill = errors.New("this cluster was restored with --read-only, and changes no table")

// checkMayWrite returns an error if this cluster must not change tables: it is read-only, a restore has replaced it, or a copy of it runs.
func (s *service) checkMayWrite() error {
	if s.isDrill {
		return keeper.Blame(keeper.CauseRestore, errDrill)
	}
	if s.clones.hasClone.Load() {
		return errClone
	}
	// Go on if the backup store is only unreachable. Otherwise retention could delete records before the table has read them.
	if err := s.checkGeneration(); errors.Is(err, host.ErrReplaced) {
		return err
	}
	return nil
}

// checkGeneration returns nil only if the backup store has recently confirmed that no restore has replaced this cluster.
func (s *service) checkGeneration() error {
	g := &s.generation
	g.Lock()
	defer g.Unlock()
	// Also measure by the wall clock, because the monotonic clock stands still while the machine is suspended.
	age := max(time.Since(g.checkedAt), time.Since(g.checkedAt.Round(0)))
	if age > generationLifetime || g.err != nil && age > 2*generationTimeout {
		ctx, cancel := context.WithTimeout(s.life, generationTimeout) // All callers share the result, so no caller's context may cancel it.
		defer cancel()
		g.checkedAt = time.Now()
		switch err := s.node.Backup().CheckGeneration(ctx); {
		case errors.Is(err, host.ErrReplaced):
			g.err = keeper.Blame(keeper.CauseRestore, err)
		case err == nil || !errors.Is(g.err, host.ErrReplaced):
			g.err = keeper.Blame(keeper.CauseStore, err)
		}
	}
	return g.err
}

// watchBackup polls the backup store for the oldest state that it can restore, and more often for whether a restore was
// undone. An outdated oldest state is safe, because it only delays the deletion of files.
func (s *service) watchBackup() {
	var pointsSeenAt time.Time
	began, mayHaveRival := time.Now(), s.keeper.Generation > 0
	every := time.Duration(s.keeper.Rules.Grace) * time.Millisecond / 4
	for pause := time.Duration(0); retry.Sleep(s.life, pause) == nil; {
		if pause = time.Second; len(s.journal.known()) == 0 {
			continue
		}
		pause = min(every, generationLifetime)
		if undone, err := s.node.Backup().NewestUndone(s.life); err == nil && undone > s.keeper.Generation && s.undone.Swap(undone) != undone {
			s.foreignHints.Add(1)
		}
		if mayHaveRival && time.Since(began) > 2*generationLifetime {
			// By now, the cluster that this one has replaced must have noticed the restore and stopped. It may have overwritten
			// version-hint.text until then, so write that file once more.
			mayHaveRival = false
			s.foreignHints.Add(1)
		}
		if time.Since(pointsSeenAt) < every {
			continue
		}
		at, storedAt, err := s.node.Backup().OldestRestorePoint(s.life)
		if err != nil {
			// Try again later without logging, because the backup itself reports the errors of its store.
			continue
		}
		if pointsSeenAt = time.Now(); at == 0 && s.node.Backup().Retention() != 0 {
			at = pointsSeenAt.UnixMilli()
		}
		s.oldestRestorePoint.Store(&plan.RestorePoint{At: at, StoreAt: storedAt})
	}
}

// backupReach returns how far into the past a restore from the backup can go, in milliseconds, and the oldest state that it can restore.
func (s *service) backupReach() (int64, plan.RestorePoint) {
	oldest := cmp.Or(s.oldestRestorePoint.Load(), &plan.RestorePoint{At: 1}) // Until the store responds, assume a very old point, so that nothing is deleted.
	if s.keeper.Backup == "" || oldest.At == 0 {
		return 0, plan.RestorePoint{}
	}
	return max(s.node.Backup().Retention().Milliseconds(), time.Now().UnixMilli()-oldest.At, 1), *oldest
}
