package zookeeper

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/listen"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

const (
	// stateFile is in the data directory of each broker that has come to a meeting.
	stateFile = ".moldau_zookeeper"
	// quorumListener is not named CONTROLLER, because files for ZooKeeper may use that name for another purpose.
	quorumListener = "QUORUM"
	// laterBrokers is a bootstrap server that never answers. It stands for the brokers that may still come. So
	// the founder does not act as a single node, and no other broker can decide to found a cluster.
	laterBrokers = "later-brokers.invalid:9093"
)

// state is the content of stateFile.
type state struct {
	Token  string `json:"token"`
	ID     int32  `json:"id"`
	Name   string `json:"name"`
	Roster roster `json:"roster"`
}

func (st state) save(dir string) error {
	data, err := json.Marshal(st)
	if err = cmp.Or(err, vfs.OS.MkdirAll(dir, vfs.DirMode)); err == nil {
		err = vfs.WriteFileAtomic(vfs.OS, filepath.Join(dir, stateFile), data)
	}
	if err != nil {
		return fmt.Errorf("data directory %s is not writable by uid %d, gid %d: %w", dir, os.Getuid(), os.Getgid(), err)
	}
	return nil
}

// loadState returns a state without a token if there is no file.
func loadState(dir string) (state, error) {
	st, path := state{ID: noID}, filepath.Join(dir, stateFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return st, nil
	}
	if err := cmp.Or(err, json.Unmarshal(data, &st)); err != nil {
		return st, fmt.Errorf("%s cannot be read: %w; restore it, or move the data directory away so that the broker copies what other brokers have", path, err)
	}
	return st, nil
}

// restoreState replaces a lost stateFile, which `cp -r DIR/*` leaves out, by what the metadata log says. The result has no
// token if the directory was not formatted for a meeting. meta is its meta.properties.
func restoreState(cfg broker.Config, meta map[string]string) state {
	voters, _ := offline.StoredVoters(cfg) // The start reports a log that cannot be read.
	r := roster{meta["cluster.id"], map[int32]member{}}
	for _, v := range voters {
		for _, e := range v.Endpoints {
			if e.Name == quorumListener {
				name := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
				r.Brokers[v.ID] = member{Name: name, Address: name}
			}
		}
	}
	id, err := strconv.ParseInt(meta["node.id"], 10, 32)
	if err != nil || len(r.Brokers) == 0 {
		return state{ID: noID}
	}
	cfg.Logger.Warn("the list of brokers was missing, and was restored from the metadata log", slog.String("file", stateFile), slog.Any("brokers", r.ids()))
	return state{Token: newToken(), ID: int32(id), Name: r.Brokers[int32(id)].Name, Roster: r}
}

// dataDirs returns the data directories, that of the metadata log first.
func dataDirs(cfg *broker.Config, get config.SettingValueGetter) []string {
	dirs := config.SplitList(cmp.Or(cfg.Dir, get("log.dirs"), get("log.dir")))
	if own := get("metadata.log.dir"); own != "" {
		dirs = slices.Insert(dirs, 0, own)
	}
	return dirs
}

// readMeta returns the first meta.properties of the directories, or nil if none is formatted.
func readMeta(dirs []string) (map[string]string, error) {
	for _, dir := range dirs {
		if meta, err := config.ReadProperties(filepath.Join(dir, "meta.properties")); !errors.Is(err, fs.ErrNotExist) {
			return meta, err
		}
	}
	return nil, nil
}

// findListeners validates the settings, and returns the client listeners. The first is the one on which brokers reach
// each other. ok is false if the settings rule a meeting out.
func findListeners(cfg broker.Config, get config.SettingValueGetter) (all []broker.ClientListener, ok bool, err error) {
	if _, err := broker.New(cfg); err != nil {
		return nil, false, err
	}
	// Look at the listeners as they are without Moldau's shortcuts for a single node.
	cfg.Settings = maps.Clone(cfg.Settings)
	delete(cfg.Settings, config.FirstUsers)
	b, err := broker.New(cfg)
	if err != nil {
		return nil, false, err
	}
	all = b.ClientListeners()
	hasSASL := slices.ContainsFunc(all, func(l broker.ClientListener) bool { return strings.HasPrefix(l.Protocol, "SASL") })
	if cfg.Listen != "" || strings.EqualFold(get(config.GenerateTLS), "true") || get(config.FirstUsers) != "" && !hasSASL {
		return nil, false, nil
	}
	name := cmp.Or(get("inter.broker.listener.name"), get("security.inter.broker.protocol"))
	i := max(0, slices.IndexFunc(all, func(l broker.ClientListener) bool { return strings.EqualFold(l.Name, name) }))
	all[0], all[i] = all[i], all[0]
	return all, true, nil
}

// choosePort returns a free port for the quorum: that of name, or else one below the range of outgoing connections.
func choosePort(host, name string) (port string, err error) {
	random := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), uint64(os.Getpid())))
	_, port, _ = net.SplitHostPort(name)
	for range 100 {
		port = cmp.Or(port, strconv.Itoa(20000+random.IntN(9000)))
		var l net.Listener
		if l, err = listen.All("tcp", net.JoinHostPort(host, port)); err == nil {
			return port, l.Close()
		}
		port = ""
	}
	return "", fmt.Errorf("there is no port for the metadata quorum: %w", err)
}

// addQuorumSettings turns the settings into those of a broker and controller in a quorum that can change. The
// controller listener gets the address, TLS and SASL of the inter-broker listener, so it lets nobody else in.
func (m *Meeting) addQuorumSettings(s map[string]string, get config.SettingValueGetter) {
	servers := []string{laterBrokers}
	for _, id := range m.state.Roster.ids() {
		if id != m.state.ID {
			servers = append(servers, m.state.Roster.Brokers[id].Name)
		}
	}
	inherited := "listener.name." + strings.ToLower(m.peers.Name) + "."
	for name, value := range maps.Clone(s) {
		if rest, ok := strings.CutPrefix(name, inherited); ok {
			s["listener.name."+strings.ToLower(quorumListener)+"."+rest] = value
		}
	}
	if mechanism := s["sasl.mechanism.inter.broker.protocol"]; mechanism != "" {
		s["sasl.mechanism.controller.protocol"] = mechanism
	}
	delete(s, "broker.id")
	maps.Copy(s, map[string]string{
		config.ZooKeeperDiscovery:             "true",
		"node.id":                             strconv.Itoa(int(m.state.ID)),
		"controller.listener.names":           quorumListener,
		"controller.quorum.bootstrap.servers": strings.Join(servers, ","),
		"controller.quorum.auto.join.enable":  "true",
		"inter.broker.listener.name":          m.peers.Name,
		"listeners":                           cmp.Or(s["listeners"], "PLAINTEXT://"+m.peers.Host+":9092") + "," + quorumListener + "://" + net.JoinHostPort(m.peers.Host, m.port),
		"advertised.listeners":                get("advertised.listeners") + "," + quorumListener + "://" + m.state.Name,
		"listener.security.protocol.map":      get("listener.security.protocol.map") + "," + quorumListener + ":" + m.peers.Protocol,
	})
}
