package codec

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"testing"
	"testing/synctest"
)

func TestCodecsWorkInSeveralBubbles(t *testing.T) {
	runtime.GC() // Two collections empty the pools.
	runtime.GC()
	for _, c := range []Codec{Gzip, Gzip, Snappy, Snappy, LZ4, LZ4, Zstd, Zstd} {
		synctest.Test(t, func(t *testing.T) {
			var compressed bytes.Buffer
			w, err := NewWriter(&compressed, c, DefaultLevel)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.WriteString(w, "tea"); errors.Join(err, w.Close()) != nil {
				t.Fatalf("%v cannot compress", c)
			}
			r, err := NewReader(c, compressed.Bytes())
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			if text, err := io.ReadAll(r); string(text) != "tea" {
				t.Errorf("%v: got %q, %v", c, text, err)
			}
		})
	}
}
