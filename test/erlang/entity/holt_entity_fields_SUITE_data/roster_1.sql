CREATE TABLE public.holt_store (
    kind text NOT NULL,
    key bytea NOT NULL,
    token bigint NOT NULL,
    data bytea DEFAULT '\x'::bytea NOT NULL,
    due_ms bigint,
    lease_until timestamp with time zone,
    fields jsonb,
    id text,
    updated_at timestamp with time zone
);
ALTER TABLE public.holt_store ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.holt_store_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_types', '\x24686f6c745f6669656c64732f686f6c745f656e746974795f6669656c64735f5355495445', 1, '\x000101000000000000000006737461747573', NULL, '2027-01-09 19:51:48.327131+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_types', '\x686f6c745f656e746974795f6669656c64735f5355495445', 2, '\x01000018686f6c745f656e746974795f6669656c64735f53554954456b65726e656c', NULL, '2027-01-09 19:51:48.329459+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72bf91fa6000043bc0000000000000001', 3, '\x01002424686f6c745f696e6465782f686f6c745f656e746974795f6669656c64735f5355495445c56ca7bc168de04b7b38b48f7673798d', NULL, '2027-01-09 19:51:58.811689+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72bf9200a000043bc0000000000000002', 4, '\x01002424686f6c745f686f7374732f686f6c745f656e746974795f6669656c64735f5355495445c56ca7bc168de04b0000000000000000', NULL, '2027-01-09 19:51:58.811786+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72bf92018000043bc0000000000000003', 5, '\x010018686f6c745f656e746974795f6669656c64735f5355495445c56ca7bc168de04bc090ea3221df8bcd', NULL, '2027-01-09 19:51:58.811801+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_entity_fields_SUITE', '\x6101', 7, '\x686f6c74010f9d471b8368056101740000000277067374617475737704747275657708646973707574656477047472756577046e6f6e6574000000006100', NULL, NULL, '{"status": true}', '1', '2027-01-09 19:51:48.837518+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72bfa5735000043bd0000000000000001', 8, '\x01000a24686f6c745f6c656674c56ca7bc168de04b0000000000000000', NULL, '2027-01-09 19:51:58.891449+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c4686ff0000444b0000000000000002', 10, '\x01002424686f6c745f686f7374732f686f6c745f656e746974795f6669656c64735f535549544510a0a6096ccb38990000000000000000', NULL, '2027-01-09 19:52:03.884417+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_entity_fields_SUITE', '\x6102', 13, '\x686f6c74010f9d471b8368056101740000000277067374617475737704747275657708646973707574656477047472756577046e6f6e6574000000006100', NULL, NULL, '{"status": true, "disputed": true}', '2', '2027-01-09 19:51:53.928217+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c83d487000044dd0000000000000002', 15, '\x01002424686f6c745f686f7374732f686f6c745f656e746974795f6669656c64735f5355495445b739225fab6304bd0000000000000000', NULL, '2027-01-09 19:52:07.90196+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c4686040000444b0000000000000001', 9, '\x01002424686f6c745f696e6465782f686f6c745f656e746974795f6669656c64735f535549544510a0a6096ccb38993a2c88a8430d7933', NULL, '2027-01-09 19:52:08.399504+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c46870f0000444b0000000000000003', 11, '\x010018686f6c745f656e746974795f6669656c64735f535549544510a0a6096ccb389906fa09f083fe5b75', NULL, '2027-01-09 19:52:08.399543+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c8b6c660000444b0000000000000001', 17, '\x01002424686f6c745f686f7374732f686f6c745f656e746974795f6669656c64735f535549544510a0a6096ccb38990000000000000001', NULL, '2027-01-09 19:52:08.399598+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c83d3e9000044dd0000000000000001', 14, '\x01002424686f6c745f696e6465782f686f6c745f656e746974795f6669656c64735f5355495445b739225fab6304bd3a2c88a8430d7933', NULL, '2027-01-09 19:52:10.43881+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72c83d48f000044dd0000000000000003', 16, '\x010018686f6c745f656e746974795f6669656c64735f5355495445b739225fab6304bdd89ea3cef3171ff3', NULL, '2027-01-09 19:52:10.438925+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x000307a72caa8ade000044dc0000000000000001', 18, '\x01002424686f6c745f686f7374732f686f6c745f656e746974795f6669656c64735f5355495445b739225fab6304bd0000000000000001', NULL, '2027-01-09 19:52:10.43901+00', NULL, NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until, fields, id, updated_at) OVERRIDING SYSTEM VALUE VALUES ('holt_entity_fields_SUITE', '\x6103', 20, '\x686f6c74010f9d471b8368056101740000000277067374617475737704747275657708646973707574656477047472756577046e6f6e6574000000006100', NULL, NULL, '{"status": true, "disputed": true}', '3', '2027-01-09 19:52:00.488172+00');
SELECT pg_catalog.setval('public.holt_store_token_seq', 20, true);
ALTER TABLE ONLY public.holt_store
    ADD CONSTRAINT holt_store_pkey PRIMARY KEY (kind, key);
CREATE INDEX holt_store_kind_due_ms_key_idx ON public.holt_store USING btree (kind, due_ms, key) WHERE (due_ms IS NOT NULL);
