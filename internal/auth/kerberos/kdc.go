package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/moldau-broker/moldau/internal/textfile"
)

// ticket is a ticket with what its holder must know. It is immutable.
type ticket struct {
	messages.Ticket
	client           Principal
	key              types.EncryptionKey
	renewAt, expires time.Time
}

func newTicket(holder Principal, reply messages.KDCRepFields) *ticket {
	part := reply.DecryptedEncPart
	return &ticket{reply.Ticket, holder, part.Key, part.EndTime.Add(-time.Until(part.EndTime) / 5), part.EndTime}
}

// fetchTicket asks the KDC for a ticket for SERVICE/HOST. It begins with a new login each time, because tickets
// last for hours. So nothing has to be renewed in the background.
func (l *Login) fetchTicket(service, host string) (t *ticket, err error) {
	if net.ParseIP(host) != nil { // Kafka's clients also use the name of an address.
		if names, _ := net.LookupAddr(host); len(names) > 0 {
			host = strings.TrimSuffix(names[0], ".")
		}
	}
	host = strings.ToLower(host)
	err = withoutPanic(func() error {
		if t, err = l.grantingTicket(); err != nil {
			return err
		}
		realm := cmp.Or(l.config.forLibrary().ResolveRealm(host), t.client.Realm)
		if realm != t.client.Realm {
			if t, err = l.exchange(t, t.client.Realm, "krbtgt", realm); err != nil {
				return err
			}
		}
		t, err = l.exchange(t, realm, service, host)
		return err
	})
	return t, err
}

func (l *Login) newClient(p Principal, keys *keytab.Keytab) *client.Client {
	// Active Directory does not answer the library's question about FAST.
	return client.NewWithKeytab(strings.Join(p.Name, "/"), p.Realm, keys, l.config.forLibrary(), client.DisablePAFXFAST(true))
}

// exchange shows a ticket-granting ticket to the KDC of a realm, and returns a ticket for the named service.
func (l *Login) exchange(granting *ticket, realm string, name ...string) (*ticket, error) {
	cl, service := l.newClient(granting.client, keytab.New()), Principal{name, realm}
	defer cl.Destroy()
	_, reply, err := cl.TGSREQGenerateAndExchange(service.forLibrary(), realm, granting.Ticket, granting.key, false)
	// ApacheDS decodes the request, and checks the checksum over its own encoding of it. That encoding has lost the key
	// types of RFC 8009, which it does not know. The library returns the KDC's error code only as text.
	if older := slices.DeleteFunc(slices.Clone(l.config.keyTypes), usesSHA2); err != nil && len(older) > 0 && strings.Contains(err.Error(), "KRB_AP_ERR_MODIFIED") {
		cl.Config.LibDefaults.DefaultTGSEnctypeIDs = older
		_, reply, err = cl.TGSREQGenerateAndExchange(service.forLibrary(), realm, granting.Ticket, granting.key, false)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", service, err)
	}
	return newTicket(granting.client, reply.KDCRepFields), nil
}

func usesSHA2(keyType int32) bool {
	return keyType == etypeID.AES256_CTS_HMAC_SHA384_192 || keyType == etypeID.AES128_CTS_HMAC_SHA256_128
}

func (l *Login) grantingTicket() (*ticket, error) {
	if l.keytab == "" {
		t, err := l.cachedGrantingTicket()
		if err != nil {
			return nil, fmt.Errorf("ticket cache %s: %w; run kinit -c FILE:PATH, and name PATH in KRB5CCNAME", l.ticketCache, err)
		}
		return t, nil
	}
	keys, err := l.readKeys()
	if err != nil {
		return nil, err
	}
	// The library takes the key with the latest time, but the KDC wants the one with the highest version.
	var held []int32
	for i, e := range keys.Entries {
		keys.Entries[i].Timestamp, held = time.Unix(int64(e.KVNO), 0), append(held, e.Key.KeyType)
	}
	cl := l.newClient(l.principal, keys)
	defer cl.Destroy()
	req, err := messages.NewASReqForTGT(l.principal.Realm, cl.Config, l.principal.forLibrary())
	if err != nil {
		return nil, err
	}
	req.PAData = nil // The library would send an empty list, which RFC 4120 forbids and ApacheDS refuses.
	req.ReqBody.EType = slices.DeleteFunc(slices.Clone(l.config.keyTypes), func(id int32) bool { return !slices.Contains(held, id) })
	reply, err := cl.ASExchange(l.principal.Realm, req, 0)
	if version, ok := missingKeyVersion(err); ok {
		// Active Directory numbers keys in its own way, so a keytab can have the right key under another number.
		// Only the right key decrypts the reply, whatever its number.
		for i := range keys.Entries {
			keys.Entries[i].KVNO = version
		}
		reply, err = cl.ASExchange(l.principal.Realm, req, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("authenticating as %s with %s: %w", l.principal, l.keytab, err)
	}
	return newTicket(l.principal, reply.KDCRepFields), nil
}

// missingKeyVersion returns the key version that the KDC's reply names, if the keytab lacks it. The library tells that only as text.
func missingKeyVersion(err error) (uint32, bool) {
	if err == nil {
		return 0, false
	}
	match := regexp.MustCompile(`matching key not found in keytab.* kvno: (-?[1-9]\d*) `).FindStringSubmatch(err.Error())
	if match == nil {
		return 0, false
	}
	version, err := strconv.ParseInt(match[1], 10, 64)
	return uint32(version), err == nil
}

func (l *Login) cachedGrantingTicket() (*ticket, error) {
	content, err := textfile.ReadBinary(l.ticketCache, textfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	var cache credentials.CCache
	if err := cache.Unmarshal(content); err != nil {
		return nil, err
	}
	t := &ticket{client: Principal{cache.GetClientPrincipalName().NameString, cache.GetClientRealm()}}
	entry, ok := cache.GetEntry(Principal{Name: []string{"krbtgt", t.client.Realm}}.forLibrary())
	switch {
	case l.principal.Name != nil && !l.principal.equal(t.client):
		return nil, fmt.Errorf("it belongs to %s, not to %s", t.client, l.principal)
	case !ok || time.Now().After(entry.EndTime):
		return nil, errors.New("it has no valid ticket")
	}
	t.key = entry.Key
	return t, t.Unmarshal(entry.Ticket)
}
