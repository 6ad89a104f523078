package export

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
)

// checksumField is the last field of a stored state. It covers all bytes before it, because one wrong digit of an offset
// would lose or double rows.
const checksumField = `,"crc32":`

func endOfState(before []byte) []byte {
	return fmt.Appendf(nil, "%s%d}\n", checksumField, crc32.ChecksumIEEE(before))
}

func encodeState(s *State) ([]byte, error) {
	text, err := json.Marshal(s)
	text = bytes.TrimSuffix(text, []byte("}"))
	return append(text, endOfState(text)...), err
}

// decodeState also takes the state of an earlier build, which has no checksum.
func decodeState(text []byte) (s *State, ok bool) {
	if i := bytes.LastIndex(text, []byte(checksumField)); i >= 0 && !bytes.Equal(text[i:], endOfState(text[:i])) {
		return nil, false
	}
	s = new(State)
	return s, json.Unmarshal(text, s) == nil && s.isValid()
}
