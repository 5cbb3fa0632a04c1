# The last step of a first boot by cloud-init. For `sh -c`, told the node, and the Wi-Fi country or nothing.
# Raspberry Pi OS makes new host keys during its first boot (regenerate_ssh_host_keys.service) and throws away those that it
# finds, cloud-init's too. The card has kept it from that; here it is switched off for good. Other makers of keys may have
# added theirs, so this card's key takes its place once more, alone.
key=/etc/ssh/ssh_host_ed25519_key
systemctl --quiet unmask --runtime regenerate_ssh_host_keys.service 2>/dev/null
systemctl --quiet disable regenerate_ssh_host_keys.service 2>/dev/null
rm -f /etc/ssh/ssh_host_*_key /etc/ssh/ssh_host_*_key.pub
install -m 600 /run/picluster/host_key "$key"
install -m 644 /run/picluster/host_key.pub "$key.pub"
rm -r /run/picluster
systemctl enable ssh.service
systemctl restart ssh.service
# Its Wi-Fi is off until it knows the country. What is not there is not needed: Ubuntu knows it by another way.
if [ -n "$2" ]; then
    command -v raspi-config >/dev/null && raspi-config nonint do_wifi_country "$2"
    command -v nmcli >/dev/null && nmcli radio wifi on && nmcli connection reload
fi
# netplan has given this boot its fixed address. A power cut during a later boot could empty netplan's file, but no key file.
wired=/etc/NetworkManager/system-connections/picluster-wired.nmconnection
if [ -s "$wired" ] && nmcli connection load "$wired"; then
    sync "$wired"
    grep -lsw eth0 /etc/netplan/50-cloud-init.yaml /etc/netplan/90-NM-*.yaml | xargs rm -f
    netplan generate
    nmcli connection reload
    nmcli --wait 10 connection up picluster-wired
fi
# The clock has been set by now, or will be.
rm -f /etc/apt/apt.conf.d/90picluster-first-boot
# Everybody on the Pi can read the boot partition. cloud-init looks there at each boot, so what is left says who it is.
seed=/boot/firmware/user-data
printf '#cloud-config\n# picluster wrote this card; what was secret was taken off it by the first boot.\nhostname: %s\n' \
    "$1" >"$seed.new" && mv "$seed.new" "$seed"
sync
