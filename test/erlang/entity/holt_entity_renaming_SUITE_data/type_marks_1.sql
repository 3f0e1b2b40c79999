CREATE TABLE public.holt_store (
    kind text NOT NULL,
    key bytea NOT NULL,
    token bigint NOT NULL,
    data bytea DEFAULT '\x'::bytea NOT NULL,
    due_ms bigint,
    lease_until timestamp with time zone
);
ALTER TABLE public.holt_store ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.holt_store_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc0a5bf300005b3c0000000000000001', 3, '\x01001224686f6c745f686f7374732f77616c6c65745118824fb25347010000000000000000', NULL, '2027-01-05 16:19:18.607477+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc0a5c3100005b3c0000000000000002', 4, '\x01001324686f6c745f686f7374732f7265746972656491a9c1dcaf5347010000000000000000', NULL, '2027-01-05 16:19:18.607537+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_types', '\x77616c6c6574', 5, '\x0100000677616c6c6574', NULL, '2027-01-05 16:19:08.642661+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc0b4e1f00005b3c0000000000000001', 6, '\x0100077265746972656491a9c1dcaf534701bb3e8d789235927b', NULL, '2027-01-05 16:19:18.669472+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc0b4e4d00005b3c0000000000000002', 7, '\x01000677616c6c65745118824fb25347016f4fcdd0a2ca266f', NULL, '2027-01-05 16:19:18.669517+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('retired', '\x6101', 9, '\x686f6c7401f7611a878368056101616477046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('wallet', '\x6101', 11, '\x686f6c7401f7611a878368056101616477046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc0efe6900005b3b0000000000000001', 12, '\x01000a24686f6c745f6c65667491a9c1dcaf5347010000000000000000', NULL, '2027-01-05 16:19:18.911211+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc0f103300005b3b0000000000000001', 13, '\x01000a24686f6c745f6c6566745118824fb25347010000000000000000', NULL, '2027-01-05 16:19:18.915765+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_types', '\x6175646974', 14, '\x010000056175646974', NULL, '2027-01-05 16:19:09.050121+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_types', '\x72657469726564', 1, '\x0101000772657469726564', NULL, '2027-01-05 16:19:08.555007+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc120cad00005b3b0000000000000001', 16, '\x01000a24686f6c745f6c6566747d008d1a0e5347010000000000000000', NULL, '2027-01-05 16:19:19.111471+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030753bc1220c000005b3b0000000000000001', 17, '\x01000a24686f6c745f6c6566743a1f36fc825347010000000000000000', NULL, '2027-01-05 16:19:19.11661+00');
SELECT pg_catalog.setval('public.holt_store_token_seq', 17, true);
ALTER TABLE ONLY public.holt_store
    ADD CONSTRAINT holt_store_pkey PRIMARY KEY (kind, key);
CREATE INDEX holt_store_kind_due_ms_key_idx ON public.holt_store USING btree (kind, due_ms, key) WHERE (due_ms IS NOT NULL);
