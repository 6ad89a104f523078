package encrypted

import (
	"bytes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"

	"filippo.io/age"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// This file has the bytes of an encrypted object: a file of https://age-encryption.org/v1 whose header has a fixed size.
// See docs/internals/format/bucket.md.

const (
	stanzaType = "moldau"
	// headBytes is the size of the header with its two stanzas, and of the nonce after it.
	headBytes  = 246 + nonceBytes
	nonceBytes = 16
	// The content is sealed in chunks. Only the last may be shorter, and it is empty only if the content is.
	chunkBytes       = 64 << 10
	sealedChunkBytes = chunkBytes + chacha20poly1305.Overhead
)

func chunkCount(size int64) int64 { return max((size+chunkBytes-1)/chunkBytes, 1) }

// sealedSize returns the size of the object for a content of the given size.
func sealedSize(size int64) int64 {
	return headBytes + size + chunkCount(size)*chacha20poly1305.Overhead
}

// contentSize is the reverse of sealedSize.
func contentSize(sealed int64) int64 {
	chunks := (sealed - headBytes + sealedChunkBytes - 1) / sealedChunkBytes
	return max(sealed-headBytes-chunks*chacha20poly1305.Overhead, 0)
}

// ageFile is what the head of an object says. It is immutable once it has its cipher.
type ageFile struct {
	key     secretKey
	name    string // The key of the object in the store.
	size    int64  // Of the content.
	fileKey []byte
	aead    cipher.AEAD
}

// stanza binds the file to its name and size, and proves that the writer had the secret key.
func (f *ageFile) stanza() *age.Stanza {
	size := fmt.Sprintf("%010d", f.size)
	mac := hmac.New(sha256.New, f.key.mac)
	mac.Write(slices.Concat(f.fileKey, []byte(size+f.name)))
	return &age.Stanza{Type: stanzaType, Args: []string{f.key.id, size}, Body: mac.Sum(nil)}
}

// Wrap implements age.Recipient.
func (f *ageFile) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	f.fileKey = slices.Clone(fileKey)
	stanzas, err := f.key.identity.Recipient().Wrap(fileKey)
	return append(stanzas, f.stanza()), err
}

// Unwrap implements age.Identity.
func (f *ageFile) Unwrap(stanzas []*age.Stanza) (fileKey []byte, err error) {
	if f.fileKey, err = f.key.identity.Unwrap(stanzas); err != nil {
		return nil, err
	}
	own := stanzas[len(stanzas)-1]
	if len(own.Args) == 2 {
		f.size, _ = strconv.ParseInt(own.Args[1], 10, 64) // The HMAC covers it.
	}
	if !hmac.Equal(own.Body, f.stanza().Body) {
		return nil, errors.New("it was not stored under this name")
	}
	return f.fileKey, nil
}

func (f *ageFile) setCipher(head []byte) error {
	key, err := hkdf.Key(sha256.New, f.fileKey, head[headBytes-nonceBytes:headBytes], "payload", chacha20poly1305.KeySize)
	if err == nil {
		f.aead, err = chacha20poly1305.New(key)
	}
	return err
}

// newAgeFile returns a file with a new random key, and its head.
func newAgeFile(key secretKey, name string, size int64) (*ageFile, []byte, error) {
	f := &ageFile{key: key, name: name, size: size}
	var head bytes.Buffer
	if _, err := age.Encrypt(&head, f); err != nil {
		return nil, nil, err
	}
	if head.Len() != headBytes {
		return nil, nil, fmt.Errorf("the header for %d bytes has %d bytes instead of %d", size, head.Len(), headBytes)
	}
	return f, head.Bytes(), f.setCipher(head.Bytes())
}

// openAgeFile checks the head at the beginning of data.
func openAgeFile(keys Keys, name string, data []byte) (*ageFile, error) {
	id := objectstore.KeyIDOf(data[:min(len(data), headBytes)])
	if id == "" && len(data) > 0 && !bytes.HasPrefix(data, []byte(objectstore.AgeMagic)) {
		return nil, fmt.Errorf("%s: %w: the URL has key-file, and this object is not encrypted; "+
			"remove key-file, or encrypt the store with moldau remote copy", name, objectstore.ErrMixed)
	}
	if len(data) < headBytes {
		return nil, fmt.Errorf("%s: %w: it ends in its header", name, objectstore.ErrCorrupt)
	}
	for _, key := range keys {
		f := &ageFile{key: key, name: name}
		_, err := age.DecryptHeader(data[:headBytes-nonceBytes], f)
		if err == nil {
			return f, f.setCipher(data)
		}
		if _, other := errors.AsType[*age.NoIdentityMatchError](err); !other || id == "" || id == key.id {
			return nil, fmt.Errorf("%s: %w: its header is wrong: %.100q", name, objectstore.ErrCorrupt, err.Error())
		}
	}
	return nil, fmt.Errorf("%s: %w: it needs the key whose public key is %s..., and key-file has only %v; add that key", name, objectstore.ErrKey, id, keys)
}

func (f *ageFile) nonce(chunk int64) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSize)
	binary.BigEndian.PutUint64(nonce[3:], uint64(chunk))
	if chunk == chunkCount(f.size)-1 {
		nonce[11] = 1
	}
	return nonce
}

// open decrypts whole chunks in place, from the given one on.
func (f *ageFile) open(chunk int64, sealed []byte) ([]byte, error) {
	content := sealed[:0]
	for part := range slices.Chunk(sealed, sealedChunkBytes) {
		plain, err := f.aead.Open(part[:0], f.nonce(chunk), part, nil)
		if err != nil {
			return nil, fmt.Errorf("%s: %w: the bytes from position %d on cannot be decrypted", f.name, objectstore.ErrCorrupt, chunk*chunkBytes)
		}
		content, chunk = append(content, plain...), chunk+1
	}
	return content, nil
}

// sealedBody is the object for a content. It seals a chunk when it is read, and gives the same bytes each time.
type sealedBody struct {
	*ageFile
	head    []byte
	content io.ReaderAt

	mu    sync.Mutex // Held while the content is read, because all readers share buf.
	chunk int64      // The chunk in buf, unless that is empty.
	buf   []byte
}

// ReadAt implements io.ReaderAt.
func (b *sealedBody) ReadAt(p []byte, at int64) (n int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at < headBytes {
		n = copy(p, b.head[at:])
	}
	for n < len(p) {
		next := at + int64(n)
		if next >= sealedSize(b.size) {
			return n, io.EOF
		}
		if err := b.sealLocked((next - headBytes) / sealedChunkBytes); err != nil {
			return n, err
		}
		n += copy(p[n:], b.buf[(next-headBytes)%sealedChunkBytes:])
	}
	return n, nil
}

func (b *sealedBody) sealLocked(chunk int64) error {
	if chunk == b.chunk && len(b.buf) > 0 {
		return nil
	}
	size := min(b.size-chunk*chunkBytes, chunkBytes)
	b.buf = slices.Grow(b.buf[:0], int(size)+chacha20poly1305.Overhead)
	if _, err := io.ReadFull(io.NewSectionReader(b.content, chunk*chunkBytes, size), b.buf[:size]); err != nil {
		return fmt.Errorf("reading the content of %s: %w", b.name, err)
	}
	b.chunk, b.buf = chunk, b.aead.Seal(b.buf, b.nonce(chunk), b.buf[:size], nil)
	return nil
}
