# golangci-lint, format v2. Sorted; each exception carries its reason. There is no limit
# on the length of functions or files: such limits cut one switch into three functions.
version: "2"

run:
  modules-download-mode: readonly
  relative-path-mode: gomod

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - fatcontext
    - forbidigo
    - gocritic
    - godot
    - govet
    - misspell
    - nolintlint
    - perfsprint
    - revive
    - sloglint
    - staticcheck
    - unconvert
    - unused
    - usetesting
  settings:
    depguard:
      # internal/conventions checks imports between our own packages, and which folder may use
      # each heavy dependency. These rules list only imports that are banned everywhere.
      rules:
        nowhere:
          deny:
            - pkg: github.com/stretchr/testify
              desc: "package testing, with go-cmp where values are compared"
            - pkg: github.com/pkg/errors
              desc: "package errors and fmt.Errorf with %w"
            - pkg: log$
              desc: "log/slog, injected"
            - pkg: math/rand$
              desc: "math/rand/v2, a *rand.Rand passed in"
    errcheck:
      exclude-functions:
        # Closing what was only read loses nothing.
        - (net.Conn).Close
        - (net.Listener).Close
        # A report that cannot be printed cannot be reported.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (io.Closer).Close
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print(|f|ln)$
          msg: "log with slog, or write to an io.Writer that was passed in"
        - pattern: ^time\.Sleep$
          msg: "wait for what you wait for"
        - pattern: ^rand\.(N|Int|IntN|Int32N|Int64N|Uint64N|Float64|Shuffle|Perm)$
          pkg: ^math/rand/v2$
          msg: "draw from a *rand.Rand that was passed in, so that a seed repeats the run"
    godot:
      scope: declarations
    govet:
      enable-all: true
      disable:
        - fieldalignment # Fields are ordered for the reader; hot structs say so themselves.
        - shadow # err in an inner scope is idiom here.
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
        - name: increment-decrement
        - name: package-comments
        - name: receiver-naming
        - name: unexported-return
        - name: unused-parameter
        - name: var-declaration
    sloglint:
      attr-only: true
      no-global: all
      static-msg: true
      key-naming-case: snake
    staticcheck:
      # QF are suggestions of a refactoring tool, not faults.
      checks: [all, -QF*]
  exclusions:
    generated: strict
    rules:
      # "A NotLeaderError says …" reads better than the form that godoc once wanted.
      - linters: [revive]
        text: should be of the form
      # A test that provokes an error looks where it comes out, and prints at no cost.
      - path: _test\.go$
        linters: [errcheck, perfsprint]
      # In a synctest bubble a sleep is exact; internal/conventions finds those outside.
      - path: _test\.go$
        linters: [forbidigo]
        text: time\.Sleep
      # The fields of a system call's structures have other types on other systems.
      - path: _unix\.go$
        linters: [unconvert]
      # Programs and examples may print.
      - path: ^cmd/|example_test\.go$
        linters: [forbidigo]
        text: fmt\.Print

formatters:
  enable:
    - gci
    - gofumpt
    - goimports
  settings:
    gci:
      sections:
        - standard
        - default
        - prefix(github.com/moldau-broker/moldau)
