// Package kerberos is the SASL mechanism GSSAPI (RFC 4752) with Kerberos 5, for both sides of a connection.
// Begin with Acceptor, the broker's side, or Initiator, the side of a node or tool that logs in. rules.go maps
// principals to users.
//
// The library gokrb5 encodes, encrypts and talks to the KDC. This package decides which tickets are valid,
// because the library's own check believes the realm that a client claims. Only AES keys are used, and no
// security layer is offered: as in Kafka, TLS protects the connection. Errors never contain a key.
package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"

	"github.com/moldau-broker/moldau/internal/textfile"
)

// DefaultConfigFile is where Java and MIT Kerberos look for krb5.conf.
const DefaultConfigFile = "/etc/krb5.conf"

// aesTypes lists the supported types of keys, the preferred one first. Java has disabled the others, too.
var aesTypes = []int32{
	etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA384_192, etypeID.AES128_CTS_HMAC_SHA256_128,
}

// Config is a krb5.conf. It does not change after LoadConfig.
type Config struct {
	// DefaultRealm is the realm of principals that name none, and the only realm of the rule DEFAULT.
	DefaultRealm string

	values   map[string][]string // By path, such as "realms/EXAMPLE.COM/kdc".
	skew     time.Duration       // How far the clocks of two machines may differ.
	keyTypes []int32
}

// LoadConfig reads a krb5.conf with the files that it includes. It has its own parser, because that of gokrb5
// skips included files, and fails on values that it does not need.
func LoadConfig(path string) (*Config, error) {
	c := &Config{values: map[string][]string{}, keyTypes: aesTypes}
	if err := c.read(path, 0); err != nil {
		return nil, err
	}
	if c.DefaultRealm = c.libDefault("default_realm"); c.DefaultRealm == "" {
		return nil, fmt.Errorf("%s has no default_realm in the section [libdefaults]", path)
	}
	skew := cmp.Or(c.libDefault("clockskew"), "300")
	if _, err := strconv.Atoi(skew); err == nil {
		skew += "s"
	}
	var err error
	if c.skew, err = time.ParseDuration(skew); err != nil || c.skew <= 0 {
		return nil, fmt.Errorf("%s: clockskew must be a number of seconds above 0", path)
	}
	if names := strings.Fields(strings.ReplaceAll(c.libDefault("permitted_enctypes"), ",", " ")); len(names) > 0 {
		c.keyTypes = slices.DeleteFunc(slices.Clone(aesTypes), func(id int32) bool {
			return !slices.ContainsFunc(names, func(name string) bool { return etypeID.ETypesByName[strings.ToLower(name)] == id })
		})
	}
	if len(c.keyTypes) == 0 {
		return nil, fmt.Errorf("%s: permitted_enctypes names no AES type, such as aes256-cts-hmac-sha1-96", path)
	}
	return c, nil
}

// libDefault returns a value of the section [libdefaults]. The first one counts.
func (c *Config) libDefault(name string) string { return cmp.Or(c.values["libdefaults/"+name]...) }

func (c *Config) read(path string, depth int) error {
	text, err := textfile.ReadFile(path)
	if err != nil {
		return err
	}
	if depth > 8 {
		return fmt.Errorf("%s includes itself", path)
	}
	var at []string // The section, and the names of the open braces.
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		name, value, isValue := strings.Cut(line, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		switch words := strings.Fields(line); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case len(words) == 2 && (words[0] == "include" || words[0] == "includedir"):
			if err := c.include(words[1], words[0] == "includedir", depth+1); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		case line[0] == '[':
			at = []string{strings.Trim(line, "[]* ")}
		case line[0] == '}' && len(at) > 1:
			at = at[:len(at)-1]
		case isValue && (value == "{" || value == ""): // The brace may be in the next line.
			at = append(at, name)
		case isValue:
			key := strings.Join(at, "/") + "/" + name
			c.values[key] = append(c.values[key], strings.Trim(value, `"`)) // Only now, because "" opens no brace.
		}
	}
	return nil
}

func (c *Config) include(path string, isDir bool, depth int) error {
	if !isDir {
		return c.read(path, depth)
	}
	included := regexp.MustCompile(`^(?:[\w-]+|[^.].*\.conf)$`) // This leaves out the backups of editors.
	files, err := os.ReadDir(path)
	for _, f := range files {
		if included.MatchString(f.Name()) && !f.IsDir() {
			err = errors.Join(err, c.read(filepath.Join(path, f.Name()), depth))
		}
	}
	return err
}

// forLibrary returns what gokrb5 needs to reach the KDCs. Each caller gets its own, because the library changes it.
func (c *Config) forLibrary() *krbconfig.Config {
	out := krbconfig.New()
	d := &out.LibDefaults
	d.DefaultRealm, d.Clockskew = c.DefaultRealm, c.skew
	d.DefaultTktEnctypeIDs, d.DefaultTGSEnctypeIDs = c.keyTypes, c.keyTypes
	d.DNSLookupKDC = !slices.Contains([]string{"false", "no"}, strings.ToLower(c.libDefault("dns_lookup_kdc")))
	d.UDPPreferenceLimit = 2 // TCP first, because the library cuts a long datagram. 1 would forbid UDP.
	for key, values := range c.values {
		switch path := strings.Split(key, "/"); {
		case len(path) == 2 && path[0] == "domain_realm":
			out.DomainRealm[strings.ToLower(path[1])] = values[0]
		case len(path) == 3 && path[0] == "realms" && path[2] == "kdc":
			realm := krbconfig.Realm{Realm: path[1]}
			for _, kdc := range strings.Fields(strings.Join(values, " ")) {
				if _, _, err := net.SplitHostPort(kdc); err != nil {
					kdc = net.JoinHostPort(strings.Trim(kdc, "[]"), "88")
				}
				realm.KDC = append(realm.KDC, kdc)
			}
			out.Realms = append(out.Realms, realm)
		}
	}
	return out
}
