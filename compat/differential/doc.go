// Package differential sends the same random requests to two brokers and compares the
// responses.
//
// A "world" is one random test case, generated from a seed: a few topics, producers,
// transactional IDs and groups, and a few dozen requests ("steps") that use them. Most
// requests are valid; some are slightly wrong. Steps use symbolic values, such as "the ID of
// producer p0" or "the current generation minus one". These are resolved separately for each
// broker, and the real values in responses are mapped back to symbolic names before the
// comparison. IDs and timestamps chosen by a broker therefore cause no differences. A step can
// also be removed without changing the others, so a failing test case can be shrunk to the
// steps that reproduce the difference.
//
// Apache Kafka's response is considered correct, unless known.go lists the difference as
// expected, or Kafka itself gives the other response when the test case is run again (replay.go).
//
// Start reading at step.go, then generate.go (generating a test case), play.go (sending its
// requests) and normalise.go (making responses comparable). This package does not find
// differences that appear only under load, with several nodes or after restarts.
package differential
