// Package tables is the service that keeps an Apache Iceberg table for each topic with the setting moldau.table.
// docs/guide/tables.md describes it for users, and docs/internals/adr/0036-tables.md says why it is built as it is.
//
// No broker is in charge. Each one reads the partitions that it leads, and commits by a conditional append to the
// journal __moldau_tables (journal.go). Package keeper does that work, and this package says when (schedule.go).
// catalog.go serves Iceberg's REST catalog, and commands.go the command `moldau tables`.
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
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/slots"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// maxAppends and maxUpkeeps limit the concurrent jobs. If a request to the store takes 50 ms, they serve about 2,000
	// busy tables a minute. An append may hold one temporary file of Rules.FileBytes, and an upkeep job two.
	maxAppends, maxUpkeeps = 16, 8
	// maxPolls limits the concurrent polls for the lag, each of which holds a batch in memory.
	maxPolls = 2
	// maxCommands bounds the requests of `moldau tables` that are served at once.
	maxCommands = 64

	// groupsPerThread is a thread's memory, in row groups. A job holds a group, its encoding and the garbage of both,
	// and a merge holds two groups.
	groupsPerThread = 8
	maxGroupBytes   = 32 << 20
	// minThreadBytes leaves room for a fetch and for zstd.
	minThreadBytes = 16 << 20
)

// service is the service of one broker. Any goroutine may use it.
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

	life    context.Context // Ends in Stop.
	end     context.CancelFunc
	running sync.WaitGroup
	wake    chan struct{}

	appends, upkeeps, polls, threads semaphore
	// A table that lags must first get one of these slots. Otherwise all lagging tables could queue ahead of a table
	// that is up to date.
	behindAppends, behindThreads semaphore
	commands, previews, loads    *slots.Pool

	mu struct {
		sync.Mutex

		metadataOffset int64
		feeds          map[string]*feed  // By topic.
		chores         map[string]*chore // By the id of the table.
		// paused has, by topic, the feeds that were turned off before their table was created. Only they remember the log starts.
		paused map[string]*feed
		// republished has, by table id, the value of foreignHints at which the table's hint was last stored again.
		republished map[string]int32
		// ended has the feeds that this broker no longer runs, whose last job may not have stored its hint.
		ended []*feed
	}
	// generation caches whether a restore has replaced this cluster. One job asks the backup store while the others wait
	// for the lock.
	generation struct {
		sync.Mutex

		checkedAt time.Time
		err       error
	}
	clones cloneWatch

	inContactAt atomic.Pointer[time.Time] // See watchContact.
	// oldestRestorePoint is nil until the backup store has responded. It is zero if the cluster has no restore point and makes none.
	oldestRestorePoint atomic.Pointer[plan.RestorePoint]
	// undone is the newest generation whose restore was undone, or 0.
	undone atomic.Int32
	// foreignHints rises whenever another generation or a clone may have overwritten version-hint.text, or deleted files.
	foreignHints atomic.Int32
}

// Plugin returns Iceberg tables as a plug-in. The setting moldau.tables.url turns it on. It needs the plug-in registry,
// unless moldau.tables.registry names another schema registry.
func Plugin() broker.Plugin { return PluginWithRules(plan.DefaultRules()) }

// PluginWithRules is Plugin with other numbers for upkeep, for the tests of this module. All brokers of a cluster should
// have the same.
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
	store, place, err := s.openStore() // Open it again, because only now can it be compared with the data directory.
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
	s.mu.metadataOffset, s.mu.chores, s.mu.republished = -1, map[string]*chore{}, map[string]int32{}
	s.mu.paused = map[string]*feed{}
	s.journal = newHeadJournal(s.life, node)
	s.store = &watchedStore{store: store, place: place}
	s.keeper = &keeper.Keeper{
		Store: s.store, Place: place, Generation: metadata.Generation(), Backup: node.Backup().ID(), Journal: s.journal, Log: keeper.KafkaLog{Kafka: node.Request},
		FetchSchema: s.schemas.fetch, MayDelete: s.mayDelete, MayPublish: s.checkGeneration, Confirm: s.confirm,
		Rules: s.rules, GroupBytes: int(min(memory/threads/groupsPerThread, maxGroupBytes)), Work: s.threads.run, AtOnce: atOnce,
		NewFile: func() (keeper.File, error) { return node.NewTemporaryFile() },
		Now:     time.Now, Sleep: retry.Sleep, Random: rand.Uint64,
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
	// Read the metadata before any client's request. Only a table that is turned on after this point counts as new.
	s.mu.Lock()
	s.refreshLocked()
	s.mu.Unlock()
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

// Stop implements host.Service. It commits nothing, because the next leader reads the records again.
func (s *service) Stop() {
	s.end()
	s.running.Wait()
	s.journal.follower.Wait()
	s.schemas.client.Close()
	objectstore.CloseIdle(s.store.store)
}

// generationLifetime is how long a replaced cluster may still store version-hint.text. It deletes nothing in that time.
const generationLifetime = time.Minute

const generationTimeout = 5 * time.Second

var errDrill = errors.New("this cluster was restored with --read-only, and changes no table")

// checkMayWrite returns an error if the tables belong to another generation of the cluster.
func (s *service) checkMayWrite() error {
	if s.isDrill {
		return keeper.Blame(keeper.CauseRestore, errDrill)
	}
	if s.clones.hasClone.Load() {
		return errClone
	}
	// Other errors do not stop commits, so that an outage of the backup store causes no gap.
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
	// Only the wall clock counts the time in which the machine was suspended.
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

// watchBackup polls the backup store for the oldest restore point, and more often for a restore that was undone. An
// outdated restore point is safe, because it only keeps files longer.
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
		if mayHaveRival && time.Since(began) > 2*generationLifetime { // The replaced cluster has stopped by now.
			mayHaveRival = false
			s.foreignHints.Add(1)
		}
		if time.Since(pointsSeenAt) < every {
			continue
		}
		at, storedAt, err := s.node.Backup().OldestRestorePoint(s.life)
		if err != nil { // The backup reports the errors of its store.
			continue
		}
		if pointsSeenAt = time.Now(); at == 0 && s.node.Backup().Retention() != 0 {
			at = pointsSeenAt.UnixMilli()
		}
		s.oldestRestorePoint.Store(&plan.RestorePoint{At: at, StoreAt: storedAt})
	}
}

// backupReach returns how far back a restore can go, in milliseconds, and the oldest restore point.
func (s *service) backupReach() (int64, plan.RestorePoint) {
	oldest := cmp.Or(s.oldestRestorePoint.Load(), &plan.RestorePoint{At: 1}) // Until the store responds, assume a very old point, so that nothing is deleted.
	if s.keeper.Backup == "" || oldest.At == 0 {
		return 0, plan.RestorePoint{}
	}
	return max(s.node.Backup().Retention().Milliseconds(), time.Now().UnixMilli()-oldest.At, 1), *oldest
}
