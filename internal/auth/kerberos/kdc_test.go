package kerberos

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// serveLogins answers as a KDC that names the key version 7 in its replies, as Active Directory does.
func serveLogins(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		var size uint32
		var req messages.ASReq
		binary.Read(conn, binary.BigEndian, &size)
		req.Unmarshal(must(io.ReadAll(io.LimitReader(conn, int64(size)))))
		body, now := req.ReqBody, time.Now().UTC()
		part := messages.EncKDCRepPart{
			Key: sessionKey, Nonce: body.Nonce, Flags: types.NewKrbFlags(), AuthTime: now, EndTime: now.Add(time.Hour), SRealm: "A", SName: body.SName,
		}
		reply := messages.ASRep{
			PVNO: 5, MsgType: msgtype.KRB_AS_REP, CRealm: "A", CName: body.CName, Ticket: validRequest(now).encryptTicket(),
			EncPart: must(crypto.GetEncryptedData(must(part.Marshal()), testKeys.Entries[0].Key, keyusage.AS_REP_ENCPART, 7)),
		}
		answer := must(reply.Marshal())
		conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
		conn.Close()
	}
}

func TestLoginNeedsTheRightKeyButNotItsVersion(t *testing.T) {
	kdc := must(net.Listen("tcp", "127.0.0.1:0"))
	defer kdc.Close()
	go serveLogins(kdc)
	dir := t.TempDir()
	c := must(LoadConfig(writeFile(t, dir, "krb5.conf", "[libdefaults]\ndefault_realm = A\nudp_preference_limit = 1\n[realms]\nA = {\nkdc = "+kdc.Addr().String()+"\n}\n")))
	for name, tc := range map[string]struct {
		passwords map[uint8]string // By key version.
		works     bool
	}{
		"the version is the same":             {map[uint8]string{7: "secret"}, true},
		"the version is 0":                    {map[uint8]string{0: "secret"}, true},
		"the newest of two others is the key": {map[uint8]string{1: "old", 2: "secret"}, true},
		"the key is wrong":                    {map[uint8]string{2: "wrong"}, false},
	} {
		keys := keytab.New()
		for version, password := range tc.passwords {
			keys.AddEntry("kafka/host", "A", password, testNow, version, etypeID.AES256_CTS_HMAC_SHA1_96)
		}
		file := writeFile(t, dir, "keytab", string(must(keys.Marshal())))
		login := must(NewLogin(c, map[string]string{"useKeyTab": "true", "keyTab": file, "principal": "kafka/host"}))
		if _, err := login.grantingTicket(); (err == nil) != tc.works {
			t.Errorf("%s: %v", name, err)
		}
	}
}
