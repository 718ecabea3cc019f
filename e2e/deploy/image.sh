# shellcheck shell=bash
# Sourced by check. Builds the image with buildah, which needs no daemon, and runs a job in it.

check_image() {
	local buildah=(buildah --root "${work:?}/storage" --runroot "$work/run" --storage-driver vfs)
	# The OCI format has no health check.
	make --old-file image-files image IMAGE=aquifer IMAGE_BUILD="${buildah[*]} build --isolation chroot --pull-never --format docker --quiet"

	local config container entrypoint health
	config=$("${buildah[@]}" inspect --type image aquifer | jq .Docker.config)
	mapfile -t entrypoint < <(jq -r '.Entrypoint[]' <<<"$config")
	mapfile -t health < <(jq -r '.Healthcheck.Test[1:][]' <<<"$config")
	container=$("${buildah[@]}" from --pull-never aquifer)
	local run=("${buildah[@]}" run --isolation chroot "$container" --)

	start node "${run[@]}" "${entrypoint[@]}"
	start sink "${run[@]}" "${entrypoint[@]}" sink --listen 127.0.0.1:9000
	await "${run[@]}" "${health[@]}"
	await bash -c ': </dev/tcp/127.0.0.1/9000'
	timeout 60 "${run[@]}" "${entrypoint[@]}" job submit --server http://127.0.0.1:8080 --user ada --url http://127.0.0.1:9000/charge --wait
	await grep /charge "$work/sink.log"

	start proxy "${run[@]}" "${entrypoint[@]}" proxy 127.0.0.1:9000
	await grep answered "$work/proxy.log"
}
