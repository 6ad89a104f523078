// Package hostile creates invalid and extreme Kafka requests for tests. The broker does not import
// it.
//
// A RequestGenerator creates a valid request of any API and version. EncodeAndLocateFields finds the
// position of each field in the encoded request: it changes one field at a time and compares the
// encoded bytes. So this package needs no copy of Kafka's schemas. MutateRequest corrupts a request
// at these positions. GenerateHugeArrayRequests creates requests in which one array is as long as the
// size limit allows.
//
// Start reading at fill.go, then locate.go.
package hostile
