# Each linter is enabled because it finds real defects. Style is left to gofmt.
version: "2"

run:
  timeout: 45m # in .ci/run, the linter gets only the CPU time that the tests leave

linters:
  default: none
  enable:
    - bodyclose      # an unclosed response body holds its connection
    - copyloopvar
    - durationcheck  # time.Second * time.Second
    - errcheck
    - errname
    - errorlint      # wrapped errors are compared with errors.Is and errors.As
    - fatcontext
    - forbidigo      # see below
    - gocritic
    - godox          # no TODO comments: finish the work or track it elsewhere
    - govet
    - ineffassign
    - intrange
    - misspell
    - nilerr         # an error that was found and not returned
    - noctx          # a request that cannot be canceled
    - nolintlint
    - predeclared
    - reassign
    - revive
    - sloglint       # constant messages, data as keys
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usestdlibvars
    - usetesting

  settings:
    errcheck:
      check-blank: false
      exclude-functions: [fmt.Fprint, fmt.Fprintf, fmt.Fprintln]
    errorlint:
      errorf-multi: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^os\.(Getenv|LookupEnv|ExpandEnv)$
          msg: the environment is read once, by node.FromEnv
        - pattern: ^http\.(Get|Head|Post|PostForm|DefaultClient|DefaultTransport|Client|Transport)$
          msg: send outbound requests through internal/network/egress, which applies the address guard
        - pattern: ^(log\.(Fatal|Panic)(f|ln)?|os\.Exit)$
          msg: only a command ends the process
        - pattern: ^panic$
          msg: return an error
        - pattern: ^fmt\.Print(f|ln)?$
          msg: write to the writer you are given
        - pattern: ^time\.Sleep$
          msg: wait on a channel or timer; a sleep is deaf to context cancellation
    gocritic:
      enabled-tags: [diagnostic, performance]
      disabled-checks:
        - appendAssign # appending to buf[:0] is intentional
        - hugeParam # passing by value makes ownership clear
        - rangeValCopy
        - deferInLoop
        - filepathJoin
        - sloppyReassign
        - stringXbytes
        - sprintfQuotedString
        - uncheckedInlineErr
    govet:
      enable: [nilness, unusedwrite]
      disable: [inline]
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: atomic
        - name: blank-imports
        - name: context-as-argument
          arguments: [{allow-types-before: "*testing.T,testing.TB"}]
        - name: context-keys-type
        - name: datarace
        - name: defer
          arguments: [[loop, method-call, return]]
        - name: dot-imports
        - name: early-return
        - name: error-naming
        - name: error-strings
        - name: exported
        - name: identical-branches
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: time-equal
        - name: unexported-return
        - name: unreachable-code
        - name: use-any
        - name: var-naming
    staticcheck:
      checks: [all, -QF1001, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]
    sloglint:
      static-msg: true
      no-global: all
      no-mixed-args: true

  exclusions:
    presets: [std-error-handling] # Close after reading
    rules:
      # Tests may create their own HTTP clients and panic on impossible states. They may also sleep inside
      # testing/synctest bubbles, where sleeping takes no real time. TestSleeps checks that.
      - path: (_test\.go|^(node/(nodetest|store/storetest|systemtest/internal/fixture)|cluster/internal/clustertest|internal/valkey/valkeytest)/.*)$
        linters: [forbidigo]
        text: "egress|return an error|deaf"
      - path: (_test\.go|^(node/(nodetest|store/storetest|systemtest/internal/fixture)|cluster/internal/clustertest|internal/valkey/valkeytest)/.*)$
        linters: [unparam, noctx, bodyclose, errcheck, errorlint, durationcheck, usestdlibvars]
      # Other packages' tests call these helpers, so most of them are exported. Like any test helper, one needs no comment if its name is clear.
      - path: ^node/systemtest/internal/fixture/
        linters: [revive]
        text: "^exported: "
      # The types of system call fields differ between platforms.
      - path: _(unix|linux|darwin|other)\.go$
        linters: [unconvert]
      # Enum values are documented as "Name: when it applies".
      - linters: [revive]
        text: should be of the form
      # Package egress implements the guard, and clients and commands run outside a node.
      - path: ^(internal/network/egress|node/client|node/nodetest|cmd|e2e|internal/testkit/harness)/
        linters: [forbidigo]
        text: "egress"
      - path: ^(cmd|e2e|internal/testkit/(child|port))/
        linters: [forbidigo]
        text: "only a command"
      - path: ^(cmd|e2e|internal/testkit/(child|port))/
        linters: [noctx]

formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/aquifer-fleet/aquifer]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
