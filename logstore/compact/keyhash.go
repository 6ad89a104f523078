package compact

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
)

// keyHash identifies a key.
type keyHash [2]uint64

// keyHasher computes the AES-CMAC (RFC 4493) of the bytes that are written to it. That is a pseudorandom function, so a
// client that does not know the secret finds two keys with the same hash only by chance.
type keyHasher struct {
	aes           cipher.Block
	whole, padded keyHash // The subkeys K1 and K2, for a last block without and with padding.

	state   [aes.BlockSize]byte
	pending [pendingBytes + aes.BlockSize]byte // The bytes that are not in the state yet, and room for the padding.
	n       int                                // The number of pending bytes.
}

// pendingBytes is the length up to which a key costs only a copy until its hash is needed.
const pendingBytes = 16 * aes.BlockSize

func newKeyHasher(secret [16]byte) *keyHasher {
	block, _ := aes.NewCipher(secret[:]) // It fails only for another size.
	h := &keyHasher{aes: block}
	block.Encrypt(h.state[:], h.state[:])
	high, low := binary.BigEndian.Uint64(h.state[:]), binary.BigEndian.Uint64(h.state[8:])
	for _, subkey := range []*keyHash{&h.whole, &h.padded} {
		high, low = high<<1|low>>63, low<<1^high>>63*0x87
		*subkey = readKeyHash(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, high), low))
	}
	h.reset()
	return h
}

func (h *keyHasher) reset() { h.state, h.n = [aes.BlockSize]byte{}, 0 }

// Write implements io.Writer.
func (h *keyHasher) Write(p []byte) (int, error) {
	for rest := p; ; h.n = 0 {
		n := copy(h.pending[h.n:pendingBytes], rest)
		if h.n, rest = h.n+n, rest[n:]; len(rest) == 0 {
			return len(p), nil
		}
		h.absorb(h.pending[:pendingBytes], keyHash{})
	}
}

// sum returns the hash. Call reset before the next key.
func (h *keyHasher) sum() keyHash {
	n, subkey := h.n, h.whole
	if n == 0 || n%aes.BlockSize != 0 {
		*(*[aes.BlockSize]byte)(h.pending[n:]) = [aes.BlockSize]byte{0x80}
		n, subkey = n-n%aes.BlockSize+aes.BlockSize, h.padded
	}
	h.absorb(h.pending[:n-aes.BlockSize], keyHash{})
	h.absorb(h.pending[n-aes.BlockSize:n], subkey)
	return readKeyHash(h.state[:])
}

// absorb adds whole blocks to the state, each combined with mask.
func (h *keyHasher) absorb(blocks []byte, mask keyHash) {
	for ; len(blocks) >= aes.BlockSize; blocks = blocks[aes.BlockSize:] {
		state, block := readKeyHash(h.state[:]), readKeyHash(blocks)
		writeKeyHash(h.state[:], keyHash{state[0] ^ block[0] ^ mask[0], state[1] ^ block[1] ^ mask[1]})
		h.aes.Encrypt(h.state[:], h.state[:])
	}
}

func readKeyHash(b []byte) keyHash {
	return keyHash{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}
}

func writeKeyHash(b []byte, h keyHash) {
	binary.LittleEndian.PutUint64(b, h[0])
	binary.LittleEndian.PutUint64(b[8:], h[1])
}
