package registry_test

import (
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestToleratedBodies(t *testing.T) {
	inBubble(t, func(t *testing.T, c *brokertest.Cluster) {
		a, plain := connect(t, c, 1), bodyOf(`"int"`)
		littleEndian := strings.Join(strings.Split(plain, ""), "\x00") + "\x00"
		for _, body := range []string{
			"\uFEFF" + plain, "\xff\xfe" + littleEndian, "\xfe\xff\x00" + littleEndian[:len(littleEndian)-1], plain + "\n}",
			bodyOf(`"int"`, `"id":""`, `"version":"null"`), bodyOf(`"int"`, `"id":"-1"`),
		} {
			a.register("s", body, 1)
		}
		a.want("POST /subjects/s/versions", littleEndian, 400, "line 1", "UTF-16 without a byte order mark")
		a.want("POST /subjects/s/versions", "\xff\xfe"+littleEndian+"\x3d\xd8", 400, "cut in half")
		a.register("7", recordOf(fieldA), 2)
		for _, version := range []string{`"1"`, `" 1 "`, `1.0`, `"-1"`} {
			a.register("t", bodyOf(`["null","R"]`, `"references":[{"name":"R","subject":7,"version":`+version+`}]`), 3)
		}
		a.want("POST /subjects/t/versions", bodyOf(`["null","R"]`, `"references":[{"name":"R","subject":"7","version":"one"}]`), 400, "version")
		a.want("PUT /config/s", `{"normalize":"TRUE","validateRules":0,"compatibilityGroup":5,"defaultMetadata":{"tags":{"a":[1]}}}`, 200,
			`"normalize":true`, `"validateRules":false`, `"compatibilityGroup":"5"`, `"a":["1"]`)
		a.want("PUT /config/s", `{"normalize":"yes"}`, 400)
	})
}
