package securitytest

// fault describes a vulnerability that is deliberately injected into the source code, and names the
// test that must detect it.
type fault struct {
	class, name             string
	file, code, replacement string // See planted.FaultInjector.InjectFault.
	testDir, test           string
}

const (
	aclDir      = "coordinator/controller/acl"
	adminDir    = "broker/internal/observe/admin"
	apiDir      = "broker/internal/api"
	kerberosDir = "internal/auth/kerberos"
	keystoreDir = "internal/auth/keystore"
	oauthDir    = "broker/internal/security/oauth"
	saslDir     = "broker/internal/security/sasl"
	securityDir = "broker/internal/security"
	serverDir   = "broker/internal/server"
	thisDir     = "broker/internal/tests/securitytest"
)

var faults = []fault{
	{
		"huge length before login (CVE-2022-34917)", "the size limit before login is ignored",
		"protocol/limits.go", "most = int64(l.Unauthenticated)", "if !FAULT { CODE }",
		serverDir, "TestRequestLimits",
	},
	{
		"allocation from a length field", "the buffer grows to the announced size",
		"protocol/reader.go", "return f.growBuffer(min(", "if FAULT { return f.growBuffer(n, n) }; CODE",
		"protocol", "TestReaderMemoryFollowsArrivedBytes",
	},
	{
		"huge arrays", "decoding takes no memory from the budget",
		serverDir + "/reserve.go", "h, budget, n := &c.memory.decoded", "if FAULT { return nil }; CODE",
		serverDir, "TestWorstArraysStayInTheBudget",
	},
	{
		"decompression bomb (CVE-2023-34455)", "a snappy block may claim 1 GiB",
		"protocol/codec/snappy.go", "size > snappyExpansion*len(block)", "CODE && !(FAULT && size <= 1<<30)",
		"protocol/codec", "TestLies",
	},
	{
		"missing authentication", "requests are served before login",
		apiDir + "/sasl.go", "!c.Conn.Authenticated", "!FAULT && CODE",
		thisDir, "TestAPIsNeedLogin",
	},
	{
		"SASL impersonation (CVE-2017-12610)", "PLAIN logs in as the authorization id",
		saslDir + "/plain.go", `if authorizationID != ""`, `if FAULT && authorizationID != "" { user, id.User = authorizationID, authorizationID }; CODE`,
		saslDir, "TestFirstMessage",
	},
	{
		"client acts as a replica (CVE-2018-1288)", "a follower's Fetch needs no permission",
		apiDir + "/fetch.go", "f.isFromFollower() && !f.env.mayAccessCluster(", "!FAULT && CODE",
		apiDir, "TestRights",
	},
	{
		"client acts as a broker", "any client may forward requests",
		apiDir + "/envelope.go", "!env.mayAccessCluster(", "!FAULT && CODE",
		apiDir, "TestRequestsBetweenNodesNeedClusterAction",
	},
	{
		"ACL bypass in Produce (CVE-2018-17196)", "Produce accepts any transactional id",
		apiDir + "/produce.go", "!p.env.IsAuthorized(p.call.Conn, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId", "!FAULT && CODE",
		apiDir, "TestRights",
	},
	{
		"ACL bypass in transaction APIs", "transaction requests need no permission",
		apiDir + "/transactions.go", "e.IsAuthorized(conn, op,", "FAULT || CODE",
		apiDir, "TestRights",
	},
	{
		"ACL precedence", "ALLOW overrides DENY",
		aclDir + "/index.go", "return Denied", "if FAULT { continue }; CODE",
		aclDir, "TestIndexAgainstList",
	},
	{
		"ACL lost on removal (CVE-2024-27309)", "removing an ACL removes others of its resource",
		aclDir + "/index.go", "r.ID == b.ID", "FAULT || CODE",
		aclDir, "TestIndexAgainstList",
	},
	{
		"topic enumeration", "Metadata lists forbidden topics",
		apiDir + "/metadata.go", "m.env.isAuthorizedNoAudit(m.call.Conn, kmsg.ACLOperationDescribe,", "FAULT || CODE",
		thisDir, "TestResponsesDoNotNameForbiddenTopics",
	},
	{
		"SCRAM replay (CVE-2024-56128)", "the nonce is not compared",
		saslDir + "/scram.go", "nonce != x.nonce", "!FAULT && CODE",
		saslDir, "TestSCRAMFinalMessage",
	},
	{
		"user enumeration", "SCRAM rejects an unknown user at once",
		saslDir + "/scram.go", "x.transcript = signed", `if FAULT && x.account.missing != nil { return "", x.account.missing }; CODE`,
		saslDir, "TestInventedSalt",
	},
	{
		"weak password hash", "a credential with one iteration is valid",
		saslDir + "/users.go", "c.Iterations >= scram.MinIterations", "(FAULT || CODE)",
		saslDir, "TestSCRAMLogin",
	},
	{
		"mechanism downgrade", "PLAIN is always enabled",
		securityDir + "/mechanisms.go", "c := &sasl.Config{", `if FAULT { names += ",PLAIN" }; CODE`,
		thisDir, "TestDisabledMechanismIsRefused",
	},
	{
		"password guessing", "a failed login is not delayed",
		"broker/internal/rpc/login.go", "c.SASL.FailureDelay", "map[bool]time.Duration{false: CODE}[FAULT]",
		thisDir, "TestWrongPasswordAndUnknownUserFailAlike",
	},
	{
		"login settings changed remotely (CVE-2023-25194)", "AlterConfigs accepts a login module",
		securityDir + "/reload.go", "secures && changes(name)", "!FAULT && CODE",
		securityDir, "TestCheckDynamicSettings",
	},
	{
		"file access through settings", "a keystore may be any kind of file",
		keystoreDir + "/keystore.go", "!info.Mode().IsRegular()", "!FAULT && CODE",
		keystoreDir, "TestLoadErrors",
	},
	{
		"unsigned JWT", "the algorithm none is accepted",
		oauthDir + "/validator.go", "if v.AcceptUnsigned {", `if v.AcceptUnsigned || FAULT && strings.HasSuffix(token, ".") {`,
		oauthDir, "TestSignatures",
	},
	{
		"JWT of another service", "the audience is not checked",
		oauthDir + "/validator.go", "!slices.ContainsFunc(v.Audiences", "!FAULT && CODE",
		oauthDir, "TestClaims",
	},
	{
		"huge JWT (GO-2025-3485)", "a token may have any size",
		oauthDir + "/validator.go", "len(token) > maxTokenBytes", "!FAULT && CODE",
		oauthDir, "TestClaims",
	},
	{
		"flood of JWT key ids", "each unknown key id fetches the keys",
		oauthDir + "/keyset.go", "s.started.Load() > started", "!FAULT && CODE",
		oauthDir, "TestUnknownKeyIDsShareOneFetch",
	},
	{
		"forged Kerberos realm", "the client's own claim of its name is not compared",
		kerberosDir + "/acceptor.go", "!(Principal{t.CName.NameString, t.CRealm})", "!FAULT && CODE",
		kerberosDir, "TestTickets",
	},
	{
		"Kerberos replay", "a recorded login is valid again",
		kerberosDir + "/replay.go", "isCurrent || isOlder", "!FAULT && (CODE)",
		kerberosDir, "TestReplay",
	},
	{
		"endless TLS handshake", "the handshake may take an hour",
		serverDir + "/handshake.go", "c.server.cfg.UpgradeTimeout", "map[bool]time.Duration{false: CODE, true: time.Hour}[FAULT]",
		thisDir, "TestEndlessTLSHandshakeIsClosed",
	},
	{
		"TLS downgrade", "TLS 1.0 is enabled",
		keystoreDir + "/tlsconfig.go", "c.ClientCAs = s.Trusted", "CODE; if FAULT { c.MinVersion = tls.VersionTLS10 }",
		keystoreDir, "TestServerConfig",
	},
	{
		"forged certificate", "client certificates are not verified",
		keystoreDir + "/tlsconfig.go", "len(state.PeerCertificates) == 0", "FAULT || CODE",
		thisDir, "TestClientCertificates",
	},
	{
		"forged certificate", "any RSA-PSS signature is valid",
		keystoreDir + "/verify.go", "rsa.VerifyPSS(key,", "FAULT || CODE",
		keystoreDir, "TestChainsAsJavaJudgesThem",
	},
	{
		"connection flood", "an address may open any number of connections",
		serverDir + "/admit.go", "a.mu.ips[ip] >= most", "!FAULT && CODE",
		serverDir, "TestMaxConnectionsPerIP",
	},
	{
		"slow Kafka client", "a login has no time limit",
		serverDir + "/login.go", "c.loginTimer == nil", "!FAULT && CODE",
		thisDir, "TestLoginTimeout",
	},
	{
		"slow HTTP client", "only the HTTP header has a time limit",
		"internal/httpserver/server.go", "stopped := make(", "if FAULT { s.ReadHeaderTimeout, s.ReadTimeout, s.WriteTimeout = s.ReadTimeout, 0, 0 }; CODE",
		adminDir, "TestStalledClientsAreDisconnected",
	},
	{
		"access after deletion", "a deleted user's connections stay open",
		apiDir + "/sasl.go", "c.Conn.SASL.IsRevoked(", "!FAULT && CODE",
		thisDir, "TestDeletedOrChangedUserLosesAllAccess",
	},
	{
		"file access through a URL (CVE-2025-27817)", "every URL of an identity provider is allowed",
		securityDir + "/settings.go", `location == ""`, "FAULT || CODE",
		securityDir, "TestSettingsErrors",
	},
	{
		"secrets on the monitoring port", "the command line is served",
		adminDir + "/admin.go", "return mux", `if FAULT { mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline) }; CODE`,
		adminDir, "TestHandler",
	},
	{
		"secrets in logs", "a rejected bearer token is logged",
		securityDir + "/mechanisms.go", "return user, expires, err", "if FAULT && err != nil { n.cfg.Logger.Debug(token) }; CODE",
		thisDir, "TestNoSecretInLogsOrResponses",
	},
	{
		"secrets in responses", "DescribeConfigs returns passwords",
		apiDir + "/describeconfigs.go", "e.Name, e.ReadOnly, e.IsSensitive =", "if FAULT { e.Value = &value }; CODE",
		thisDir, "TestNoSecretInLogsOrResponses",
	},
	{
		"panic on a damaged log (CVE-2020-15106)", "the length of a batch is trusted",
		"protocol/batch/batch.go", "size > len(in)", "!FAULT && CODE",
		"protocol/batch", "TestNext",
	},
	{
		"expensive regular expression", "a compiled expression may have any size",
		"internal/pattern/pattern.go", "estimateCompiledSize(parsed) > maxSize", "!FAULT && CODE",
		"internal/pattern", "TestExpensiveExpressionsAreRejected",
	},
	{
		"path traversal", "a topic name may contain a slash",
		"coordinator/controller/names.go", "'a' <= c && c <= 'z'", "FAULT && c == '/' || CODE",
		"coordinator/controller", "TestTopicNameCannotBeAPath",
	},
	{
		"buffer reuse", "a buffer returns to the pool while it is in use",
		"protocol/reader.go", "f.replaceBuffer(f.pool.Get(step))", "CODE; if FAULT { f.pool.Put(f.buf) }",
		"protocol", "TestReadersDoNotShareBuffers",
	},
}
