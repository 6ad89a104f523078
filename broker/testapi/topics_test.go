package testapi

import (
	"strings"
	"testing"
)

func TestBytesThatAreNotTextNeedBase64(t *testing.T) {
	startServer(t, Config{}).runScript(`
		POST topics {"name":"t","encoding":"base64","records":[{"value":"dGVh"},{"value":"Yf+A"}]}
		GET topics/t/records => 409 offset 1 of partition 0 is not UTF-8; set encoding to base64
		POST wait/records {"topic":"t","count":2} => 409 set encoding to base64
		POST wait/records {"topic":"t","count":3,"timeoutMs":0} => 409 has 2 of 3 records
		GET topics/t/records?limit=1 => 200 "tea"
		GET topics/t/records?encoding=base64 => 200 "Yf+A"`)
}

func TestObservedBytesThatAreNotTextAreInBase64(t *testing.T) {
	s := startServer(t, Config{})
	s.runScript(`POST topics {"name":"orders"}
		POST faults {"action":"observe","apis":["Produce"]}`)
	<-s.produceInBackground("\xff")
	s.runScript(`POST wait/fault {"id":1} => 200 "value":"/w==","headers":[]}],"encoding":"base64"`)
}

func TestRecordsAreCutOffOnlyByAGivenLimit(t *testing.T) {
	half := `POST topics/t/records {"records":[` + strings.Repeat("{},", 49_999) + "{}]}\n"
	startServer(t, Config{}).runScript(`POST topics {"name":"t","records":[{}]}` + "\n" + half + half + `GET topics/t/records => 409 set limit
		POST wait/records {"topic":"t","count":1} => 409 set limit
		POST wait/records {"topic":"t","count":2,"limit":1} => 200 "offset":0
		GET topics/t/records?fromOffset=1 => 200 "offset":100000`)
}

func TestBrokerIDsCanBeginAtZero(t *testing.T) {
	startServer(t, Config{Nodes: 3}, "node.id", "0").runScript(`POST topics {"name":"orders","records":[{}]}
		POST requests {"api":"Metadata","node":1} => 200 "NodeID":0
		POST stop {"nodes":[1]}
		POST wait/settled
		GET topics/orders/records => 200 "offset":0`)
}
