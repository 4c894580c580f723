# Relative IRIs with a base of the user's choice, and formats by their extensions.
set -e
echo '<etna> <height> "3403" .' > volcanoes.ttl
triplewire load volcanoes.ttl --format ttl --base http://volcanoes.example/ --graph urn:volcanoes --timeout 60 > /dev/null
triplewire export --graph urn:volcanoes --format nt
