# A broker and a sensor, each in a network namespace that has only the cable between them. Prints what the broker got.
set -euo pipefail
broker=dta-broker-$$ sensor=dta-sensor-$$
trap 'kill $(jobs -p); ip netns del $broker; ip netns del $sensor' EXIT
ip netns add $broker
ip netns add $sensor
ip -n $broker link add cable type veth peer name cable netns $sensor
ip -n $broker address add 192.0.2.1/24 dev cable
ip -n $sensor address add 192.0.2.2/24 dev cable
for space in $broker $sensor; do
  ip -n $space link set lo up
  ip -n $space link set cable up
done

# Without a configuration, it listens only on loopback.
ip netns exec $broker /usr/sbin/mosquitto >&2 &
ip netns exec $broker "$DTA" tunnel --config broker.toml &
ip netns exec $sensor "$DTA" tunnel --config a.plant.toml &
for _ in {1..600}; do
  ip netns exec $sensor mosquitto_pub -h 127.0.0.1 -q 1 --retain -t heat -m 21.5 && break
  sleep 0.1
done
# Without a tunnel, nobody gets in.
if ip netns exec $sensor timeout 60 mosquitto_pub -h 192.0.2.1 -p 8883 -q 1 --retain -t heat -m 99; then exit 1; fi
ip netns exec $broker mosquitto_sub -h 127.0.0.1 -t heat -C 1 -W 60
