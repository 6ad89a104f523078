//go:build apache

package kraft

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// oracle is a Java process that runs Apache Kafka's KafkaRaftClient. Its source is
// compat/apache/RaftOracle.java.
type oracle struct {
	in  io.Writer
	out *bufio.Scanner
}

func startOracle(t *testing.T) *oracle {
	root := filepath.Join("..", "..", "..", "..", "..")
	home := os.Getenv("APACHE_HOME")
	if home == "" {
		home = filepath.Join(root, ".apache")
	}
	// The Java program uses internal classes of this release.
	libs := filepath.Join(home, "4.2.2", "libs")
	if _, err := os.Stat(libs); err != nil {
		t.Skipf("SKIP Apache Kafka: its jars are missing; run make check WHAT=quorum: %v", err)
	}
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skipf("SKIP javac: %v", err)
	}
	classes := t.TempDir()
	source := filepath.Join(root, "compat", "apache", "RaftOracle.java")
	if out, err := exec.CommandContext(t.Context(), "javac", "-nowarn", "-d", classes, "-cp", filepath.Join(libs, "*"), source).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	log, err := filepath.Abs(filepath.Join(root, "compat", "apache", "log4j2-tools.properties"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-Xshare:auto", "-Xmx256m", "-Dlog4j2.configurationFile=file:"+log,
		"-Dlog4j2.level=OFF", "-cp", classes+string(os.PathListSeparator)+filepath.Join(libs, "*"), "org.apache.kafka.raft.RaftOracle")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		cmd.Wait() //nolint:errcheck // It has said all that it had to say.
	})
	o := &oracle{in, bufio.NewScanner(out)}
	o.out.Buffer(nil, 1<<20)
	return o
}

// oracleReply is the state of a Raft client after an event, with the requests and responses that it
// sent.
type oracleReply struct {
	role                string
	epoch, leader, vote int32
	end, hw             int64
	sent                []sentRequest
	answers             map[RequestID]oracleAnswer
	updated             bool
	err                 string
}

// oracleAnswer is the response to a request.
type oracleAnswer struct {
	Response Response
	First    int64 // Offset of the first record; -1 if there is none.
}

// sentRequest is a request that waits for its response.
type sentRequest struct {
	id      uint64 // The request's id in the StateMachine.
	apache  uint64 // The request's id in Kafka's client.
	to      int32
	request Request
	at      time.Time
	// elsewhere is true if Kafka has sent the request to a different node. When looking for the
	// leader, this package tries the next node, but Kafka asks the same node again.
	elsewhere bool
}

func (o *oracle) ask(format string, args ...any) (oracleReply, error) {
	if _, err := fmt.Fprintf(o.in, format+"\n", args...); err != nil {
		return oracleReply{}, err
	}
	r := oracleReply{answers: map[RequestID]oracleAnswer{}}
	for o.out.Scan() {
		kind, rest, _ := strings.Cut(o.out.Text(), " ")
		switch kind {
		case ".":
			return r, nil
		case "state":
			if _, err := fmt.Sscan(rest, &r.role, &r.epoch, &r.leader, &r.vote, &r.end, &r.hw); err != nil {
				return r, err
			}
		case "sent":
			s := sentRequest{}
			var api int16
			var content string
			if _, err := fmt.Sscan(rest, &s.apache, &s.to, &api, &content); err != nil {
				return r, err
			}
			req := kmsg.RequestForKey(api)
			req.SetVersion(req.MaxVersion())
			raw, err := hex.DecodeString(content)
			if err == nil {
				err = req.ReadFrom(raw)
			}
			if err != nil {
				return r, err
			}
			var refusal kmsg.Response
			if s.request, refusal = testWire.DecodeRequest(req); refusal != nil {
				return r, fmt.Errorf("request refused: %+v", req)
			}
			r.sent = append(r.sent, s)
		case "answer":
			var ticket RequestID
			var api int16
			var content string
			if _, err := fmt.Sscan(rest, &ticket, &api, &content); err != nil {
				return r, err
			}
			req := kmsg.RequestForKey(api)
			req.SetVersion(req.MaxVersion())
			resp := req.ResponseKind()
			raw, err := hex.DecodeString(content)
			if err == nil {
				err = resp.ReadFrom(raw)
			}
			if err != nil {
				return r, err
			}
			decoded, err := testWire.DecodeResponse(resp)
			if err != nil {
				return r, err
			}
			first := int64(-1)
			if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics) == 1 && len(f.Topics[0].Partitions[0].RecordBatches) > 8 {
				first = int64(binary.BigEndian.Uint64(f.Topics[0].Partitions[0].RecordBatches))
			}
			r.answers[ticket] = oracleAnswer{decoded, first}
		case "updated":
			r.updated = true
		case "error":
			r.err = rest
		default:
			return r, fmt.Errorf("unknown line %q", o.out.Text())
		}
	}
	return r, fmt.Errorf("the oracle has ended: %w", o.out.Err())
}
