package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/moldau-broker/moldau/internal/textfile"
)

// Mechanism is the name of the SASL mechanism.
const Mechanism = "GSSAPI"

// Principal is a name in a realm, such as kafka/host.example.com@EXAMPLE.COM.
type Principal struct {
	Name  []string
	Realm string
}

func (p Principal) String() string { return strings.Join(p.Name, "/") + "@" + p.Realm }

func (p Principal) equal(other Principal) bool {
	return p.Realm == other.Realm && slices.Equal(p.Name, other.Name)
}

func (p Principal) forLibrary() types.PrincipalName {
	return types.PrincipalName{NameType: nametype.KRB_NT_PRINCIPAL, NameString: p.Name}
}

// Login says who a node or tool is, and where its keys are. It is immutable.
type Login struct {
	config      *Config
	principal   Principal // May be empty with a ticket cache.
	keytab      string    // A path. It is read at each use, so that new keys need no restart.
	ticketCache string    // The file that kinit writes. It is used only without a keytab.
	serviceName string
}

// NewLogin reads the options of Java's Krb5LoginModule: principal with useKeyTab and keyTab, or useTicketCache
// and ticketCache, and Kafka's serviceName. It returns an error if the keytab has no usable key.
func NewLogin(c *Config, options map[string]string) (*Login, error) {
	l := &Login{config: c, serviceName: options["serviceName"]}
	if name, realm, _ := strings.Cut(options["principal"], "@"); name != "" {
		l.principal = Principal{strings.Split(name, "/"), cmp.Or(realm, c.DefaultRealm)}
	}
	path := func(text string) string { return strings.TrimPrefix(strings.TrimPrefix(text, "FILE:"), "file:") }
	switch {
	case strings.EqualFold(options["useKeyTab"], "true") && l.principal.Name != nil:
		l.keytab = path(cmp.Or(options["keyTab"], c.libDefault("default_keytab_name"), "/etc/krb5.keytab"))
		_, err := l.readKeys()
		return l, err
	case strings.EqualFold(options["useTicketCache"], "true"):
		l.ticketCache = path(cmp.Or(options["ticketCache"], os.Getenv("KRB5CCNAME"), "/tmp/krb5cc_"+strconv.Itoa(os.Getuid())))
		return l, nil
	}
	return nil, errors.New(`the login module needs the options useKeyTab=true, keyTab="PATH" and principal="NAME"`)
}

// readKeys returns the principal's keys of the permitted types. There is at least one.
func (l *Login) readKeys() (*keytab.Keytab, error) {
	content, err := textfile.ReadBinary(l.keytab, textfile.MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("keytab: %w", err)
	}
	var all keytab.Keytab
	if withoutPanic(func() error { return all.Unmarshal(content) }) != nil { // The library's error quotes the keys.
		return nil, fmt.Errorf("%s is not a keytab, or is corrupt", l.keytab)
	}
	own := keytab.New()
	for _, e := range all.Entries {
		if l.principal.equal(Principal{e.Principal.Components, e.Principal.Realm}) && slices.Contains(l.config.keyTypes, e.Key.KeyType) {
			own.Entries = append(own.Entries, e)
		}
	}
	if len(own.Entries) == 0 {
		return nil, fmt.Errorf("the keytab %s has no permitted AES key of %s; klist -ke lists its keys", l.keytab, l.principal)
	}
	return own, nil
}

// withoutPanic turns a panic into an error. Each use of gokrb5 with bytes from outside needs it, because the
// library trusts some lengths.
func withoutPanic(f func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("the Kerberos data is malformed")
		}
	}()
	return f()
}
