# The linters that run, each with what it is for. Nothing else runs.
version: "2"
run:
  build-tags: [long, servers, netgo, osusergo]
  timeout: 30m
  allow-serial-runners: true # an editor may run the linter, too
linters:
  default: none
  enable:
    - errcheck      # an error that nobody looks at
    - errorlint     # errors compared by == or by type, which wrapping breaks
    - govet         # what the compiler lets pass
    - staticcheck   # bugs, and simpler ways to say it
    - ineffassign   # an assignment that nobody reads
    - unused        # code that nobody calls
    - bodyclose     # a response body left open
    - sqlclosecheck # rows left open
    - rowserrcheck  # a query's error overlooked
    - revive        # package and exported comments
    - misspell      # in comments and messages
    - nolintlint    # a nolint without its reason
    - noctx         # a request or a query without a context
    - forbidigo     # calls that have a better one here
    - sloglint      # log calls of one form
  settings:
    misspell:
      ignore-rules: [composit] # PasteDeploy accepts this spelling
    errcheck:
      # Closing what was only read, removing what is thrown away, and writing to a
      # hash or a terminal have no error that could be acted upon.
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (io.ReadCloser).Close
        - (glimpse/cachestore/chunk.Body).Close
        - (glimpse/cachestore/chunk.Stream).Close
        - (*database/sql.Rows).Close
        - (hash.Hash).Write
        - (net/http.ResponseWriter).Write
        - fmt.Fprintln
        - fmt.Fprintf
    staticcheck:
      # Messages for users are sentences (ST1005).
      checks: [all, -ST1000, -ST1003, -ST1005, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
    revive:
      rules:
        - name: package-comments
        - name: exported
    forbidigo:
      forbid:
        - pattern: ^context\.TODO$
          msg: every wait has a context of its own
        - pattern: ^fmt\.Print(f|ln)?$
          msg: the caller says where to write to
        - pattern: \.(PostBody|FormValue|MultipartForm)$
          msg: it reads a whole body into memory
    nolintlint:
      require-explanation: true
      require-specific: true
    sloglint:
      no-mixed-args: true
      static-msg: true
  exclusions:
    presets: [std-error-handling]
    rules:
      - path: _test\.go
        linters: [errcheck, bodyclose, revive, forbidigo, noctx]
      - path: ^cmd/tests/systest/ # also the helpers that the tests share
        linters: [errcheck, bodyclose, noctx]
      - path: ^bench/
        linters: [errcheck, revive, noctx, forbidigo]
      # S2 is a format between nodes and towards hypervisors. Their running versions can't decode its successor MinLZ.
      - text: 'SA1019: .*/s2\.Encode is deprecated'
        linters: [staticcheck]
issues:
  max-same-issues: 0 # one run names all places
