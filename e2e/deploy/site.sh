# shellcheck shell=bash
# Sourced by check. Runs the recipes of deploy/site before Gitea, and restarts the nodes and Gitea under load.

# served LOG_COMMAND... prints how many requests of the visitors have succeeded.
served() {
	"$@" | grep -o 'served=[0-9]*' | tail -n 1 | cut -d = -f 2
}

serves_more_than() {
	(($(served "${@:2}") > $1))
}

# expect_no_failure EVENT LOG_COMMAND... lets the visitors send 500 more requests, and fails if any has ever failed.
expect_no_failure() {
	await served "${@:2}"
	await serves_more_than $(($(served "${@:2}") + 500)) "${@:2}"
	"${@:2}" >"${work:?}/visitors.log"
	echo "after $1: $(tail -n 1 "$work/visitors.log")"
	! grep --max-count 10 failure: "$work/visitors.log" || fail "requests have failed"
}

# prints PATTERN COMMAND... reports whether the command's output has the pattern.
prints() {
	"${@:2}" 2>&1 | grep -c -- "$1" >/dev/null
}

warnings() {
	"$@" 2>&1 | grep -iE 'warn|error|\[[EF]\]'
}

site_compose() {
	"${compose[@]:?}" --project-name aquifer-e2e-site --project-directory "${recipes:?}/deploy/site/compose" --progress quiet "$@"
}

start_compose_site() {
	prepare_images
	find_compose
	PEER_SECRET=$(openssl rand -hex 32) ADMIN_TOKEN=$(openssl rand -hex 32)
	export PEER_SECRET ADMIN_TOKEN CADDY_IMAGE=${images:?}-caddy:$$ HTTP_PORT=127.0.0.1: HTTPS_PORT=127.0.0.1:
	import_image "$CADDY_IMAGE" 0 '["caddy", "run", "--config", "/etc/caddy/Caddyfile"]' "$TOOLS/conda/bin/caddy"
	defer site_compose down --volumes --timeout 5
	on_failure warnings site_compose logs
	site_compose up --detach --no-build
}

# while_paused BACKEND COMMAND... drains a backend for a command, because Gitea cuts its requests when it stops.
while_paused() {
	site_compose exec -T node-1 aquifer targets pause "$1" --wait
	"${@:2}"
	site_compose exec -T node-1 aquifer targets resume app:3000 # the container may have a new address
}

check_compose_site() {
	local visitors node container copy address=172.30.88.201
	start_compose_site
	visitors=$("${engine:?}" run --detach --network aquifer-e2e-site_default --ip $address "$APP_IMAGE" visitors http://caddy)
	defer "$engine" rm --force "$visitors"
	local log=("$engine" logs "$visitors")
	on_failure "${log[@]}"
	expect_no_failure "the start" "${log[@]}"

	for node in node-1 node-2; do
		site_compose up --detach --no-build --force-recreate $node
		await site_compose exec -T $node aquifer health --ready
	done
	expect_no_failure "replacing each node" "${log[@]}"

	while_paused app:3000 site_compose up --detach --force-recreate app
	expect_no_failure "replacing the only copy of Gitea" "${log[@]}"

	site_compose up --detach --no-recreate --scale app=2 app
	expect_no_failure "adding a copy" "${log[@]}"
	for container in $(site_compose ps --quiet app); do
		copy=$("$engine" inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$container")
		while_paused "$copy:3000" "$engine" restart "$container"
		expect_no_failure "restarting one of two copies" "${log[@]}"
	done

	prints "ip-$address" site_compose logs node-1 node-2 || fail "the access log does not name the visitor behind Caddy"
	sed -i 's/^    api: http$/&\n    max_concurrent: 17/' "$recipes/deploy/site/compose/config/aquifer.yaml" # replaces the file, as editors do
	site_compose exec -T node-1 aquifer reload --fleet
	prints 'max_concurrent: 17' site_compose exec -T node-1 aquifer config || fail "the node does not see the edited file"
}

site_kubectl() {
	kubectl --namespace "aquifer-e2e-$$" "$@"
}

start_kubernetes_site() {
	echo "Using the namespace aquifer-e2e-$$ of $(kubectl config current-context)."
	prepare_images
	publish_images
	cat >"$recipes/kustomization.yaml" <<-END
		namespace: aquifer-e2e-$$
		resources: [deploy/site/k8s]
		images:
		  - {name: "(.*/)?aquifer", newName: "${AQUIFER_IMAGE%:*}", newTag: "$$"}
		  - {name: "(.*/)?my-app", newName: "${APP_IMAGE%:*}", newTag: "$$"}
		patches: # so that the pods fit a small cluster
		  - target: {kind: StatefulSet}
		    patch: "- {op: replace, path: /spec/template/spec/containers/0/resources/requests, value: {cpu: 100m, memory: 128Mi}}"
	END
	kubectl create namespace "aquifer-e2e-$$"
	defer kubectl delete namespace "aquifer-e2e-$$"
	on_failure site_kubectl get pods
	on_failure warnings site_kubectl logs --prefix --tail -1 --selector app.kubernetes.io/name
	site_kubectl create secret generic aquifer --from-literal=AQUIFER_{PEER_SECRET,CLUSTER_GOSSIP_KEY,ADMIN_TOKENS}="$(openssl rand -base64 32)"
	site_kubectl apply --kustomize "$recipes"
	site_kubectl rollout status --timeout 5m statefulset/aquifer deployment/app >/dev/null
}

check_kubernetes_site() {
	local log=(site_kubectl logs visitors) old
	start_kubernetes_site
	site_kubectl run visitors --image "$APP_IMAGE" --restart Never -- visitors http://site
	on_failure "${log[@]}"
	expect_no_failure "the start" "${log[@]}"

	site_kubectl rollout restart statefulset/aquifer
	site_kubectl rollout status --timeout 10m statefulset/aquifer >/dev/null
	expect_no_failure "a rolling restart of the nodes" "${log[@]}"

	mapfile -t old < <(site_kubectl get pods --selector app.kubernetes.io/name=app --output name)
	site_kubectl rollout restart deployment/app
	site_kubectl wait --timeout 5m --for delete "${old[@]}"
	expect_no_failure "a rolling restart of Gitea" "${log[@]}"
}
