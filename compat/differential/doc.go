// Package differential sends the same random requests to two brokers and compares the responses.
//
// Each test case is generated from a seed. It has a few topics, producers, transactional IDs and
// groups, and a few dozen requests that use them. The code also calls a test case a "world", and a
// request a "step". Most requests are valid; some are slightly wrong.
//
// Requests contain symbolic values, such as "the ID of producer p0" or "the current generation minus
// one". Each symbolic value is resolved separately for each broker. Before responses are compared,
// their real values are mapped back to symbolic names. IDs and timestamps that a broker chooses
// therefore cause no differences. A request can also be removed without changing the other requests,
// so a failing test case can be shrunk to the requests that reproduce the difference.
//
// For a request that can wait, the brokers must also agree on whether it waits for its timeout (timing.go).
//
// One of the two brokers is Apache Kafka. A difference counts as a bug in the other broker, with two
// exceptions:
//   - known.go lists the difference as expected.
//   - When the test case runs again, Kafka gives the same response as the other broker (replay.go).
//
// Start reading at step.go, then generate.go (generating a test case), play.go (sending its requests)
// and normalise.go (making responses comparable). This package does not find differences that appear
// only under load, with several nodes or after restarts.
package differential
