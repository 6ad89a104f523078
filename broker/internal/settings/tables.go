package settings

import (
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/config"
)

func (s parser) checkTables() error {
	address := s.Values(config.TablesURL)
	if address == "" {
		if l := s.Values(config.TablesListener); l != "" && s.Roles.Broker {
			return &Error{config.TablesListener, l, "a catalog needs tables; set " + config.TablesURL}
		}
		return nil
	}
	if err := objectstore.CheckURL(address); err != nil {
		return fmt.Errorf("setting %s: %w", config.TablesURL, err) // Without the value, which may have a secret.
	}
	own, remote := PlaceOf(address)+"/", PlaceOf(s.Remote.URL)+"/"
	switch u, _ := url.Parse(address); {
	case u.Query().Has("key-file"):
		return &Error{config.TablesURL, address, "no query engine could read encrypted files; remove key-file, and use sse for the bucket's own encryption"}
	case s.Remote.URL != "" && (strings.HasPrefix(own, remote) || strings.HasPrefix(remote, own)):
		return &Error{config.TablesURL, address, "it overlaps " + config.RemoteURL + ", so readers of the tables could read all records " +
			"and the secrets of a backup; choose a prefix beside that one, or another bucket"}
	}
	return nil
}

// PlaceOf returns a URL as readers get it: without parameters, escapes, and a slash at its end. It needs a URL
// that objectstore.CheckURL accepts, or "".
func PlaceOf(address string) string {
	u, _ := url.Parse(address)
	return u.Scheme + "://" + u.Host + strings.TrimSuffix(path.Clean("/"+u.Path), "/")
}
