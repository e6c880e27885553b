# Functions for the pages that build Go programs. None of them writes into $CHECKOUT.

# use_module_cache makes the go command work without a network. fillGoCaches in run_test.go has put
# all modules into the cache, and has verified their checksums.
use_module_cache() {
  GOPROXY="file://$(go env GOMODCACHE)/cache/download"
  # Vet would analyze the whole server for `go test`, and `.ci/run sources` vets the examples.
  # With -trimpath the pages share compiled packages, although their directories differ.
  GOFLAGS="$(go env GOFLAGS) -vet=off -trimpath"
  export GOPROXY GOFLAGS GONOSUMDB='*' CGO_ENABLED=0
}

# beside_checkout makes this directory the one in which the reader has run `git clone`.
beside_checkout() {
  use_module_cache
  ln -s "$CHECKOUT" konsul
}

# copy_examples gives this directory the examples/ of a checkout.
copy_examples() {
  use_module_cache
  cp -R "$CHECKOUT/examples" examples
  go -C examples mod edit -replace "github.com/neogan74/konsul=$CHECKOUT"
}
