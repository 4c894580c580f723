name: Prepare the tests
description: Provides what .ci/run cannot install from Debian 12, which is a recent Node.js and the W3C's test suites.

runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with:
        node-version: 22
    # The suites are pinned, because the tests assert how many cases there are and which of them fail.
    - name: Fetch the W3C's SPARQL and RDF tests
      uses: actions/checkout@v7
      with:
        repository: w3c/rdf-tests
        ref: ad541a5f0479f0798608c4801369d97b8e08b36f
        path: rdf-tests
        sparse-checkout: |
          sparql
          rdf/rdf12
    - name: Fetch the W3C's SHACL tests
      uses: actions/checkout@v7
      with:
        repository: w3c/data-shapes
        ref: ff9edb9c85375498b49391fb65ef3ff6525ebe08
        path: data-shapes
        sparse-checkout: data-shapes-test-suite/tests
    - name: Arrange the test data
      shell: bash
      run: |
        mkdir -p test-data/w3c12
        ln -s "$PWD/rdf-tests/sparql" test-data/w3c
        ln -s "$PWD/rdf-tests/sparql/sparql12" "$PWD/rdf-tests/rdf/rdf12" test-data/w3c12
        ln -s "$PWD/data-shapes/data-shapes-test-suite/tests" test-data/shacl
        echo "TRIPLEWIRE_TEST_DATA=$PWD/test-data" >> "$GITHUB_ENV"
        # These data sets must be collected by hand, so their tests are reported as not run.
        echo "TRIPLEWIRE_OPTIONAL_TEST_DATA=223p,brick,jsap" >> "$GITHUB_ENV"
