package testapi

import "testing"

func TestFailedWaitTellsTheStory(t *testing.T) {
	s := startServer(t, Config{})
	s.runScript(`
		POST wait/topic {"topic":"orders","timeoutMs":0} => 409 No client has sent a request
		POST topics {"name":"orders","configs":{"max.message.bytes":"10"}}`)
	if result := <-s.produceInBackground("tea"); result.Err == nil {
		t.Fatal("the record was accepted")
	}
	s.runScript(`
		POST wait/records {"topic":"orders","count":1,"timeoutMs":0} => 409 0 of 1 records\nWhat the clients did
		POST wait/records {"topic":"orders","count":1,"timeoutMs":0} => 409 "code":"timeout"
		GET story => 200 Hint: topic \"orders\" rejected the records
		GET events => 200 "api":"Produce","topic":"orders","group":"","transactionalId":"","error":"MESSAGE_TOO_LARGE"
		GET log => 200 records were rejected
		POST reset
		GET events => 200 {"events":[]}`)
}
