# Sets up a D-TA and a login service on one machine, with nothing but the module `command`. production.sh runs it.
- name: Set up north
  hosts: all
  gather_facts: false
  module_defaults:
    ansible.builtin.command:
      chdir: /root
  tasks:
    - name: Initialise the D-TA
      ansible.builtin.command: >-
        dta init north --json-errors --yes --remote-holders --public-authority north.example
        --module /usr/lib/softhsm/libsofthsm2.so --token-label vault --pin-file pin
        --hsm-group softhsm --hsm-writable /srv/hsm --anchor-dir /mnt/anchor/north --copy-to /mnt/backups
        --tls-cert fullchain.pem --tls-key privkey.pem --ca-file ca.pem
        --holder-pub ann.holder.pub --holder-pub ben.holder.pub --m 2
      register: init
      failed_when: init.rc != 0 and 'waiting_for' not in init.stdout | from_json
      changed_when: init.rc != 0 or (init.stdout | from_json).changed

    - name: Wait for the holders
      ansible.builtin.meta: end_host
      when: init.rc != 0

    - name: Ask for a login service
      ansible.builtin.command:
        cmd: dta login request http://localhost:8080 --customer intranet --out intranet.txt
        creates: intranet.txt

    - name: Accept it
      ansible.builtin.command:
        cmd: dta customer accept intranet.txt --instance north --yes --out north.txt
        creates: north.txt

    - name: Start the login service, and describe what it serves
      ansible.builtin.command: dta {{ item }} --json
      loop:
        - login start north.txt --single-dta --admin kim --keep-invitation --copy-to /mnt/backups --yes
        - user set kim --email kim@example.com
      register: result
      changed_when: (result.stdout | from_json).changed

    - name: Add an application
      ansible.builtin.command: dta app add wiki --public --redirect https://wiki.example/callback
      register: result
      failed_when: result.rc not in [0, 6]
      changed_when: result.rc == 0

    - name: Name the application
      ansible.builtin.command: dta app set wiki --name Wiki --json
      register: result
      changed_when: (result.stdout | from_json).changed
