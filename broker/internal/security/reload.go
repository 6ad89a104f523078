package security

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/auth/keystore"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/protocol/config"
)

// reloadInterval is how often keystores are checked for changes. The broker polls, because file
// notifications fail on network file systems and behind the symbolic links of Kubernetes secrets.
const reloadInterval = time.Second

// WatchCertificates calls ReloadCertificates until ctx ends. It returns at once if no listener has TLS,
// or if another call runs.
func (n *Manager) WatchCertificates(ctx context.Context) {
	if len(n.tlsListeners()) == 0 || n.watching.Swap(true) {
		return
	}
	tick := time.NewTicker(reloadInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			n.ReloadCertificates()
		case <-ctx.Done():
			n.saveStoreSettings()
			return
		}
	}
}

// ReloadCertificates loads the keystores and truststores whose files or dynamic settings have
// changed. Open connections are not affected. If a new store is invalid, the listener keeps its old
// stores.
func (n *Manager) ReloadCertificates() {
	n.reloading <- struct{}{}
	defer func() { <-n.reloading }()
	dynamic := n.currentStoreSettings()
	for name, l := range n.tlsListeners() {
		switch changed, err := l.reload(dynamic); {
		case err != nil && err.Error() != l.lastFailure:
			l.lastFailure = err.Error()
			n.cfg.Logger.Error("new certificates are invalid, the listener keeps the old ones; correct the files, no restart is needed", slog.String("listener", name), slog.Any("err", err),
				runbook.WrongSetting.Attr())
		case changed:
			l.lastFailure = ""
			n.cfg.Logger.Info("certificates reloaded", slog.String("listener", name))
		}
	}
}

func (n *Manager) dynamicSettingsIn(im *controller.Image) map[string]string {
	if im != nil {
		return im.ResourceConfig(controller.KindBroker, strconv.Itoa(int(n.cfg.NodeID)))
	}
	return nil
}

func (l *listenerTLSConfig) readKeyAndTrustStores(dynamic map[string]string) (keystore.UnparsedStores, error) {
	s := l.settings
	s.dynamic = dynamic
	return keystore.ReadUnparsedStores(s.getOrDefault)
}

func (l *listenerTLSConfig) reload(dynamic map[string]string) (changed bool, err error) {
	source, err := l.readKeyAndTrustStores(dynamic)
	if err != nil || source == l.lastSource {
		return false, cmp.Or(err, l.lastInvalid)
	}
	loaded, err := l.parseKeyAndTrustStores(source)
	if l.lastSource, l.lastInvalid = source, err; err != nil {
		return false, err
	}
	l.use(loaded)
	return true, nil
}

// ValidateDynamicSettings returns an error if this node cannot apply a change of its dynamic settings.
// The argument holds all dynamic settings of the node, including the change. The change removes the
// listeners in closing. CheckListener validates the listeners that it adds.
func (n *Manager) ValidateDynamicSettings(after map[string]string, closing ...string) error {
	before, open := n.dynamicSettingsIn(n.cfg.Image()), n.allListeners()
	for _, name := range closing {
		delete(open, name)
	}
	changes := func(setting string) bool {
		old, wasSet := before[setting]
		value, isSet := after[setting]
		return value != old || isSet != wasSet
	}
	for _, name := range slices.Sorted(maps.Keys(after)) {
		d, known := config.LookupBrokerSetting(name)
		listener, ofListener := config.ListenerOfSecuritySetting(name)
		if _, isOpen := open[listener]; ofListener && (!isOpen || config.IsKeystoreSetting(name)) {
			continue
		}
		secures := ofListener || known && (config.IsSecuritySetting(name) || d.Name == "principal.builder.class")
		if secures && changes(name) {
			return fmt.Errorf("%s cannot change while the broker runs; with the prefix listener.name.NAME, "+
				"keystores and truststores can, and all settings of a listener that is not open yet", name)
		}
	}
	for name, l := range n.tlsListeners() {
		if slices.Contains(closing, name) {
			continue
		}
		differs := func(setting string) bool {
			return strings.HasPrefix(setting, l.settings.listenerPrefix()) && changes(setting)
		}
		if !slices.ContainsFunc(slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after)), differs) {
			continue
		}
		if err := l.validateNewKeystores(after); err != nil {
			return fmt.Errorf("listener %s: %w", name, err)
		}
	}
	return nil
}

func (l *listenerTLSConfig) validateNewKeystores(dynamic map[string]string) error {
	source, err := l.readKeyAndTrustStores(dynamic)
	if err != nil {
		return err
	}
	loaded, err := l.parseKeyAndTrustStores(source)
	if err != nil {
		return err
	}
	old, next, get := l.current.Load().stores.Certificate, loaded.stores.Certificate, config.SettingValueGetter(l.settings.getOrDefault)
	if old == nil || next == nil {
		return nil
	}
	if !get.Bool("ssl.allow.dn.changes") && old.Leaf.Subject.String() != next.Leaf.Subject.String() {
		return errors.New("the new certificate has another subject; set ssl.allow.dn.changes=true to allow that")
	}
	for _, host := range subjectAltNames(old.Leaf) {
		if !get.Bool("ssl.allow.san.changes") && !slices.Contains(subjectAltNames(next.Leaf), host) {
			return fmt.Errorf("the new certificate is not for %s; set ssl.allow.san.changes=true to allow that", host)
		}
	}
	return nil
}

func subjectAltNames(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}
