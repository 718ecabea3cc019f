# shellcheck shell=bash
# Sourced by check. Kills the nodes of compose.yaml under load, and checks the outcome of every job.

check_compose_fleet() {
	prepare_images
	find_compose
	export VALKEY_IMAGE=${images:?}-valkey:$$
	import_image "$VALKEY_IMAGE" 65532 '["valkey-server"]' "$TOOLS/conda/bin/valkey-server"
	# The test removes its containers, unless it is interrupted.
	defer "${compose[@]:?}" --project-name aquifer-e2e --profile '*' down --volumes --timeout 5
	env --chdir cmd/aquifer "$TOOLS/bin/compose.test" -test.v -test.timeout 15m -test.run '^TestCompose(Fleet|Session.*)$' \
		-engine "${engine:?}" -compose "${compose[*]}"
}
